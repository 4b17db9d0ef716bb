// The shards and the worst keys of each kind of entities, and the lookup of one key.
import { by, make, patch } from './dom.js';
import { sentence, time } from './format.js';
import { ask, paced } from './http.js';
import { state } from './state.js';
import { facts, note, table_of } from './widgets.js';

const measures = ['queue', 'restarts', 'failed_starts', 'expired_calls', 'dropped_messages', 'store_failures'];
const heading = field => field.replace('_', ' ');
const last_exit = key => key.last_exit && `${time(key.last_exit_ms)} ago: ${key.last_exit}`;

// A node keeps its colour while the page is open. No hue is red, because red means trouble.
const hues = new Map();
function shard_cell(classes, node, title) {
  if (node && !hues.has(node)) hues.set(node, 35 + ((180 + hues.size * 107) % 280));
  const style = node ? `background-color: hsl(${hues.get(node)} 50% 48%)` : undefined;
  return make('span', { class: `shard ${classes}`, title, style });
}

function shard_grid(kind) {
  const troubled = new Set(kind.keys.filter(key => key.trouble).map(key => key.shard));
  const cells = kind.placement.map((one, i) =>
    shard_cell(one.state + (troubled.has(i) ? ' troubled' : ''), one.node, `shard ${i}: ${one.state} ${one.node}`),
  );
  return make('div', { class: 'shards', role: 'img', 'aria-label': 'The shards, coloured by node' }, ...cells);
}

function shard_legend(kind) {
  const entry = (cell, text) => make('span', {}, cell, text);
  return make(
    'p',
    { class: 'legend' },
    ...kind.hosts.map(one =>
      entry(shard_cell('', one.node), `${one.node}: ${one.shards} shards, ${one.entities} entities`),
    ),
    entry(shard_cell('moving'), `${kind.placement.filter(one => one.state === 'moving').length} moving`),
    entry(shard_cell('unowned'), `${kind.unowned} without an owner`),
    kind.keys.some(key => key.trouble) ? entry(shard_cell('troubled'), 'has a troubled key') : '',
  );
}

function key_table(kind) {
  if (!kind.keys.length)
    return !kind.silent.length && note('No key on these hosts has a queue, or has failed in the last hour.');
  const shown = measures.filter(measure => kind.keys.some(key => key[measure]));
  const rows = kind.keys.map(key => [
    make('button', { type: 'button', 'data-kind': kind.name }, key.key),
    key.node,
    make('span', { class: 'bad' }, key.trouble),
    ...shown.map(measure => key[measure]),
    last_exit(key),
  ]);
  const numbers = shown.map((_, i) => i + 3);
  return table_of(['key', 'node', 'now', ...shown.map(heading), 'last exit'], rows, numbers);
}

const kind_section = kind =>
  make(
    'div',
    { 'data-key': kind.name },
    make('h3', {}, `${kind.name} `, make('span', { class: 'quiet' }, `${kind.shards} shards, ${kind.moves} moves`)),
    shard_grid(kind),
    shard_legend(kind),
    kind.silent.map(node => note(`The keys of ${node} are missing: no answer.`, 'half')),
    make('div', { class: 'scroll' }, key_table(kind)),
  );

// The survey also finds the problems of other nodes, so `changed` runs after it.
export const survey_entities = paced(async changed => {
  if (!state.report.entities && !state.kinds.length) return;
  const survey = await ask('entities');
  if (!survey.error) state.kinds = survey;
  by('entities').hidden = by('entities-link').hidden = !state.kinds.length && !survey.error;
  patch(
    by('key-kind'),
    state.kinds.map(({ name }) => make('option', { value: name, 'data-key': name }, name)),
  );
  patch(
    by('kinds'),
    survey.error && note(`This section is out of date. ${sentence(survey.error)}`, 'bad'),
    state.kinds.map(kind_section),
  );
  changed();
});

let lookups = 0;
async function look_up_key() {
  const asked = ++lookups;
  patch(by('key-found'), note('Asking its owner…'));
  const key = await ask('entity', { kind: by('key-kind').value, key: by('key-text').value });
  if (asked !== lookups) return;
  if (key.error) return patch(by('key-found'), note(key.error, 'bad'));
  const counts = measures.filter(measure => key[measure] || (measure === 'queue' && !key.problem));
  const fields = ['key', 'shard', 'node', 'token', 'state', 'problem', 'doubt', ...counts];
  patch(by('key-found'), facts([...fields.map(field => [heading(field), key[field]]), ['last exit', last_exit(key)]]));
  by('key-found').scrollIntoView({ block: 'nearest' });
}

by('find-key').addEventListener('submit', event => {
  event.preventDefault();
  look_up_key();
});
by('kinds').addEventListener('click', ({ target }) => {
  if (!target.dataset.kind) return;
  by('key-kind').value = target.dataset.kind;
  by('key-text').value = target.textContent;
  look_up_key();
});
