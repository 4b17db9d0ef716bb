// The table of who sees whom.
import { missing_tone, nodes_shown } from './cluster.js';
import { by, make, patch } from './dom.js';
import { list, state } from './state.js';

export function show_matrix({ nodes, sees, has_answered }) {
  const viewed = new Set(state.views.flatMap(view => [view.node, ...list(view.sees)]));
  const names = nodes
    .map(node => node.name)
    .filter(name => viewed.has(name))
    .slice(0, nodes_shown);
  const look = (name, other) => {
    if (name === other) return ['itself', '·', 'itself'];
    if (sees(name, other) === undefined) return ['silent', '?', has_answered(name) ? 'hidden' : 'no answer'];
    if (sees(name, other)) return ['sees', '✓', `${name} sees ${other}`];
    return [`misses ${missing_tone()}`, '✕', `${name} does not see ${other}`];
  };
  const cell = ([type, sign, words]) => make('td', { class: type, title: words, 'aria-label': words }, sign);
  const row = (name, i) =>
    make(
      'tr',
      { 'data-key': `row ${name}` },
      make('th', { class: 'number' }, i + 1),
      make('th', { scope: 'row' }, name),
      names.map(other => cell(look(name, other))),
    );
  const columns = names.map((name, i) => make('th', { scope: 'col', title: name }, i + 1));
  const head = make('thead', {}, make('tr', {}, make('td'), make('td'), columns));
  patch(by('matrix-table'), make('table', {}, head, make('tbody', {}, names.map(row))));
}
