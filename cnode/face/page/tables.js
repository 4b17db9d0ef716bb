// The tables of peers, names, groups and members, a page at a time.
import { by, patch } from './dom.js';
import { sentence } from './format.js';
import { ask, paced } from './http.js';
import { list_peers } from './peers.js';
import { absences, list, members, state } from './state.js';
import { note, table_of } from './widgets.js';

const page_rows = 50;
const typing_ms = 200;
let query = { of: 'peers', find: '', from: 0 };

function show_page({ error, columns, rows, numbers, found = 0 }, hint = 'None.') {
  const shown = list(rows).map(list);
  const end = query.from + shown.length;
  if (error) patch(by('rows'), note(sentence(error), 'bad'));
  else patch(by('rows'), shown.length ? table_of(columns, shown, numbers) : note(hint));
  patch(by('found'), columns && (found > shown.length ? `${query.from + 1} to ${end} of ${found}` : `${found}`));
  // A button with `disabled` would lose the focus.
  by('back').setAttribute('aria-disabled', query.from === 0);
  by('next').setAttribute('aria-disabled', end >= found);
}

// Membership calls a VM dead even if it has stopped gracefully.
function with_cause([node, status, ...rest]) {
  const has_departed = members().some(one => one.node === node && one.has_departed);
  return [node, absences().find(one => one.node === node)?.cause ?? (has_departed ? 'left' : status), ...rest];
}

async function load() {
  const asked = query;
  const { of, find, from } = asked;
  if (!state.report) return;
  const page = of === 'peers' ? list_peers(find, from, from + page_rows) : await ask('list', asked);
  if (asked !== query) return;
  // The table has shrunk, so its last page takes the place of this one.
  if (from > 0 && from >= page.found)
    return change({ from: Math.max(0, Math.ceil(page.found / page_rows) - 1) * page_rows });
  show_page(of === 'members' ? { ...page, rows: list(page.rows).map(with_cause) } : page);
}

function change(fields) {
  query = { ...query, ...fields };
  return load();
}

const reload = paced(load);
export const refresh_table = () => (query.of === 'peers' ? load() : reload());

let typing;
by('find-row').addEventListener('input', () => {
  clearTimeout(typing);
  typing = setTimeout(() => change({ find: by('find-row').value, from: 0 }), typing_ms);
});
by('tabs').addEventListener('click', ({ target }) => {
  if (!target.dataset.of) return;
  for (const tab of by('tabs').children) tab.setAttribute('aria-pressed', tab === target);
  show_page({}, 'Asking the node…');
  change({ of: target.dataset.of, from: 0 });
});
for (const [id, step] of Object.entries({ back: -page_rows, next: page_rows }))
  by(id).addEventListener('click', () => {
    if (by(id).getAttribute('aria-disabled') !== 'true') change({ from: Math.max(0, query.from + step) });
  });
