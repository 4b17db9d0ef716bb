// The pieces of markup that several sections use.
import { make } from './dom.js';

export const note = (text, tone = 'quiet') => make('p', { class: tone }, text);

export const why = text => text && make('details', {}, make('summary', {}, 'Why?'), make('p', {}, text));

// A name such as `global_names_max` breaks after an underscore, and not within a word.
const breakable = name => name.split(/(?<=_)/).flatMap(part => [part, make('wbr')]);

export function facts(pairs) {
  const entry = ([name, value]) => [
    make('dt', { 'data-key': name }, breakable(name)),
    make('dd', { 'data-key': name }, String(value)),
  ];
  return make('dl', {}, pairs.filter(([, value]) => value !== undefined && value !== '').flatMap(entry));
}

// The first cell identifies its row. `numbers` are the columns that align to the right.
export function table_of(head, rows, numbers = []) {
  const cells = (tag, values, scope) =>
    values.map((value, i) => make(tag, { scope, class: numbers.includes(i) && 'number' }, value));
  const row = values => make('tr', { 'data-key': values[0].textContent ?? values[0] }, cells('td', values));
  return make(
    'table',
    {},
    make('thead', {}, make('tr', {}, cells('th', head, 'col'))),
    make('tbody', {}, rows.map(row)),
  );
}
