// The live page: what the node says of itself each second (event `state`) and as it happens (event `log`), drawn. Text of
// others only ever becomes text (textContent), never markup. Nothing is asked of the node that a look at it does not need.

const state = { report: null, views: [], events: [], reasons: new Map(), chosen: null, at: null, rates: new Map() };
const events_max = 10000,
  events_shown = 100,
  nodes_shown = 40,
  absent_shown = 5,
  page_rows = 50,
  samples_max = 60;
const by = id => document.getElementById(id);

function make(tag, attributes = {}, ...inside) {
  const out = document.createElement(tag);
  for (const [key, value] of Object.entries(attributes))
    if (value !== undefined && value !== false) out.setAttribute(key, value);
  out.append(...inside.filter(one => one !== null && one !== undefined));
  return out;
}
function draw(tag, attributes = {}, ...inside) {
  const out = document.createElementNS('http://www.w3.org/2000/svg', tag);
  for (const [key, value] of Object.entries(attributes)) if (value !== undefined) out.setAttribute(key, value);
  out.append(...inside);
  return out;
}

// ---- numbers for people

function time(ms) {
  for (const [unit, size, next, small] of [
    ['d', 864e5, 'h', 36e5],
    ['h', 36e5, 'min', 6e4],
    ['min', 6e4],
    ['s', 1e3],
  ])
    if (ms >= size) {
      const rest = small ? Math.floor((ms % size) / small) : 0;
      return `${Math.floor(ms / size)} ${unit}` + (rest ? ` ${rest} ${next}` : '');
    }
  return `${Math.max(0, Math.round(ms))} ms`;
}
function bytes(n) {
  let unit = 0;
  const units = ['B', 'kB', 'MB', 'GB', 'TB'];
  for (; n >= 999.5 && unit < 4; ++unit) n /= 1000;
  return `${n.toFixed(unit && n < 9.95 ? 1 : 0)} ${units[unit]}`;
}
const clock = t => new Date(t).toLocaleTimeString([], { hour12: false });
const short_name = node => node.split('@')[0];
const host = node => node.split('@')[1] || '';
const list = value => (Array.isArray(value) ? value : []); // Erlang's [] and "" are one
const peers = () => list(state.report.peers).filter(peer => !peer.command);
const members = () => list(state.report.membership?.members);
const listed = () => list(state.report.discovery?.nodes).filter(n => n.companion && typeof n.companion === 'object');
const absent = () => listed().filter(one => !one.companion.up);

// ---- what there is, now or at a moment of the last hour

// Nodes and links: of now by all views, of then by what this node has heard.
function cluster() {
  const self = state.report.node;
  const nodes = new Map();
  const node = (name, more = {}) => {
    if (!nodes.has(name)) nodes.set(name, { name, kind: 'companion', status: 'up', self: name === self });
    return Object.assign(nodes.get(name), more);
  };
  node(self);
  // Thousands of listed nodes may be absent. The graph has a few of them, and the list of problems counts all.
  const missing = absent();
  const left_out = new Set(missing.slice(absent_shown).map(one => one.node));
  const is_crowded = left_out.size > 0;
  for (const peer of peers().filter(peer => peer.state === 'up' || !is_crowded))
    node(peer.node, { kind: peer.kind === 'otp' ? 'vm' : 'companion', status: peer.state === 'up' ? 'up' : 'gone' });
  for (const member of members()) {
    const status = { alive: 'up', suspect: 'suspect', dead: 'gone', left: 'left' }[member.status];
    if (member.counts) node(member.node, { kind: member.kind === 'beam' ? 'vm' : 'companion', status });
  }
  if (state.report.vm) node(state.report.vm.node, { kind: 'vm' });
  for (const one of missing)
    if (!left_out.has(one.node) || nodes.has(one.node))
      node(one.node, { status: 'gone', reason: one.companion.reason });
  const sees = new Map();
  const hidden = hidden_nodes();
  for (const view of state.views) {
    if (view.answered) sees.set(view.node, new Set(list(view.sees)));
    for (const other of list(view.sees)) if (nodes.size < 1000) node(other);
    if (view.kind === 'otp') node(view.node, { kind: 'vm' });
  }
  if (state.at !== null) return then(nodes, self);
  const links = [];
  const lists = (a, b) => sees.get(a)?.has(b) || (hidden.has(b) ? undefined : sees.get(a)?.has(b));
  const all = [...nodes.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
  const dialling = new Set(
    peers()
      .filter(peer => peer.state !== 'up')
      .map(peer => peer.node),
  );
  for (const [i, a] of all.entries())
    for (const b of all.slice(i + 1)) {
      const there = lists(a.name, b.name),
        back = lists(b.name, a.name);
      const ours = a.self || b.self;
      let as =
        there && back ? 'up' : there || back ? (there === undefined || back === undefined ? 'up' : 'half') : null;
      if (!as && ours && dialling.has(a.self ? b.name : a.name)) as = 'half';
      if (!as && (ours || (there === false && back === false)) && a.status !== 'unknown') as = 'cut';
      if (as) links.push({ a: a.name, b: b.name, as });
    }
  return { nodes: all, links };
}

function then(nodes, self) {
  const up = new Set(
    peers()
      .filter(peer => peer.state === 'up')
      .map(peer => peer.node),
  );
  const status = new Map([...nodes.values()].map(node => [node.name, node.status]));
  const before = { member_suspected: 'up', member_died: 'suspect', member_cleared: 'suspect', member_joined: 'gone' };
  for (let i = state.events.length - 1; i >= 0 && state.events[i].t > state.at; --i) {
    const event = state.events[i];
    if (event.event === 'peer_up') up.delete(event.peer);
    if (event.event === 'peer_down') up.add(event.peer);
    if (before[event.event]) status.set(event.peer, before[event.event]);
  }
  for (const name of up) if (!nodes.has(name)) nodes.set(name, { name, kind: 'companion' });
  const all = [...nodes.values()]
    .filter(node => !node.name.startsWith('remora-'))
    .sort((a, b) => (a.name < b.name ? -1 : 1));
  for (const node of all)
    node.status = node.self || up.has(node.name) ? (status.get(node.name) === 'suspect' ? 'suspect' : 'up') : 'gone';
  return {
    nodes: all,
    links: all
      .filter(node => !node.self)
      .map(node => ({ a: self, b: node.name, as: up.has(node.name) ? 'up' : 'cut' })),
  };
}

function explain(word) {
  const known = state.reasons.get(word);
  return known
    ? known.means + (known.todo ? `. To do: ${known.todo}.` : '.')
    : word
      ? `${word}.`
      : 'No connection has been attempted yet.';
}
// Stays open when what is around it is drawn anew; `key` says which it is.
const opened = new Set();
function why(key, text) {
  const out = make('details', { open: opened.has(key) }, make('summary', {}, 'Why?'), make('p', {}, text));
  out.addEventListener('toggle', () => (out.open ? opened.add(key) : opened.delete(key)));
  return out;
}

// The last that was heard of a node that went wrong.
function last_word(name) {
  for (let i = state.events.length - 1; i >= 0; --i) {
    const event = state.events[i];
    if (event.peer === name && event.level !== 'debug' && event.event !== 'peer_up')
      return (
        `${clock(event.t)}: ${event.text}. ` +
        (event.means ? `${event.means}. ` : '') +
        (event.todo ? `To do: ${event.todo}.` : '')
      );
  }
  return 'There is no event about it in the last hour.';
}

// The node's own verdict, and what only the views of all nodes show.
function problems() {
  const sentence = text => text && `${text[0].toUpperCase()}${text.slice(1)}. `;
  const out = list(state.report.problems).map(problem => [
    problem.text,
    sentence(String(problem.todo)) +
      (problem.blocks_readiness ? '/readyz fails, so load balancers send it no traffic.' : 'The node stays ready.'),
  ]);
  for (const problem of kinds.flatMap(kind => list(kind.problems)))
    if (problem.companion !== state.report.node && problem.kind !== 'entities')
      out.push([`${problem.companion}: ${problem.text}`, sentence(problem.todo)]);
  const half = state.at === null ? cluster().links.filter(link => link.as === 'half') : [];
  const missing = new Set(absent().map(one => one.node));
  const one_sided = half.filter(link => !missing.has(link.a) && !missing.has(link.b));
  if (one_sided.length)
    out.push([
      `${one_sided[0].a} and ${one_sided[0].b} are connected on one side only` +
        (one_sided.length > 1 ? `, and ${one_sided.length - 1} more pairs` : ''),
      'One node has lost the connection. The other will notice within net_ticktime.',
    ]);
  return out;
}

// ---- the graph: moves only when something changes

let drawn = '';
function show_graph() {
  const { nodes, links } = cluster();
  const leader = state.at === null ? state.report.election?.leader : null;
  const signature = JSON.stringify([nodes, links, leader, state.chosen, by('graph').clientWidth]);
  if (signature === drawn) return;
  drawn = signature;
  const focused = document.activeElement?.dataset?.key;
  const width = Math.max(300, by('graph').clientWidth),
    few = nodes.slice(0, nodes_shown);
  const height = Math.round(Math.min(560, Math.max(330, width * 0.62)));
  const places = new Map();
  // A VM stands behind its companion: the pairs are neighbours by name.
  few.forEach((node, i) => {
    const angle = (2 * Math.PI * i) / few.length - Math.PI / 2;
    places.set(node.name, [
      width / 2 + Math.cos(angle) * (width / 2 - 66),
      height / 2 - 8 + Math.sin(angle) * (height / 2 - 48),
    ]);
  });
  const picture = draw('svg', {
    viewBox: `0 0 ${width} ${height}`,
    role: 'group',
    'aria-label': `${nodes.length} nodes and the connections between them`,
  });
  const pressable = (key, label, type, ...inside) => {
    const out = draw(
      'g',
      {
        class: type,
        role: 'button',
        tabindex: '0',
        'aria-label': label,
        'aria-pressed': String(state.chosen === key),
        'data-key': key,
      },
      ...inside,
    );
    const choose = () => {
      state.chosen = state.chosen === key ? null : key;
      show();
    };
    out.addEventListener('click', choose);
    out.addEventListener('keydown', event => {
      if (event.key === 'Enter' || event.key === ' ') {
        event.preventDefault();
        choose();
      }
    });
    return out;
  };
  const words = { up: 'connected', half: 'connected on one side, or being dialled', cut: 'not connected' };
  for (const link of links) {
    const from = places.get(link.a),
      to = places.get(link.b);
    if (!from || !to) continue;
    const ends = { x1: from[0], y1: from[1], x2: to[0], y2: to[1] };
    picture.append(
      pressable(
        `${link.a} ${link.b}`,
        `${link.a} and ${link.b}: ${words[link.as]}`,
        link.as,
        draw('line', { ...ends, class: 'seen' }),
        draw('line', { ...ends, class: 'hit' }),
      ),
    );
  }
  const hosts = new Set(few.map(node => host(node.name)));
  for (const node of few) {
    const [x, y] = places.get(node.name);
    const shape =
      node.kind === 'vm'
        ? draw('rect', { x: x - 13, y: y - 13, width: 26, height: 26, rx: 4, class: 'shape' })
        : draw('circle', { cx: x, cy: y, r: 14, class: 'shape' });
    const name = short_name(node.name);
    const inside = [shape, draw('text', { x, y: y + 29 }, name.length > 18 ? name.slice(0, 17) + '…' : name)];
    if (hosts.size > 1) inside.push(draw('text', { x, y: y + 42, class: 'second' }, host(node.name).slice(0, 20)));
    if (node.name === leader) inside.push(draw('text', { x, y: y + 5, class: 'star' }, '★'));
    const label = `${node.name}, ${node.kind === 'vm' ? 'a VM' : 'a remora node'}${node.self ? ', this node' : ''}${node.name === leader ? ', leads' : ''}, ${node.status === 'up' ? 'alive' : node.status}`;
    picture.append(pressable(node.name, label, `${node.kind} ${node.status} ${node.self ? 'self' : ''}`, ...inside));
  }
  by('graph').replaceChildren(picture);
  if (nodes.length > few.length)
    by('graph').append(make('p', { class: 'quiet' }, `${nodes.length - few.length} more nodes are in the tables.`));
  if (focused) picture.querySelector(`[data-key="${CSS.escape(focused)}"]`)?.focus();
}

function facts(pairs) {
  return make(
    'dl',
    {},
    ...pairs
      .filter(pair => pair[1] !== undefined && pair[1] !== '')
      .flatMap(([key, value]) => [make('dt', {}, key), make('dd', {}, String(value))]),
  );
}
function show_details() {
  const box = by('details');
  if (!state.chosen)
    return box.replaceChildren(make('p', { class: 'quiet' }, 'Choose a node or a link to see its figures.'));
  const { nodes, links } = cluster();
  const [a, b] = state.chosen.split(' ');
  const find = name => peers().find(peer => peer.node === name);
  if (b) {
    const link = links.find(one => one.a === a && one.b === b),
      peer = find(a === state.report.node ? b : a);
    const ours = a === state.report.node || b === state.report.node;
    const other = a === state.report.node ? b : a;
    return box.replaceChildren(
      make('h3', {}, `${short_name(a)} – ${short_name(b)}`),
      make(
        'p',
        { class: link?.as === 'up' ? 'good' : link?.as === 'half' ? 'half' : 'bad' },
        { up: 'connected', half: 'on one side only, or being dialled', cut: 'not connected' }[link?.as] ||
          'not connected',
      ),
      ours && peer?.state === 'up' ? facts(figures(peer)) : facts([['ends', `${a}, ${b}`]]),
      link?.as !== 'up' ? why(state.chosen, last_word(ours ? other : b)) : null,
    );
  }
  const node = nodes.find(one => one.name === a),
    view = state.views.find(one => one.node === a),
    member = members().find(one => one.node === a),
    peer = find(a);
  box.replaceChildren(
    make('h3', {}, a),
    make(
      'p',
      { class: node?.status === 'up' ? 'good' : node?.status === 'suspect' ? 'half' : 'bad' },
      node?.status === 'up' ? 'alive' : node?.status === 'suspect' ? 'suspect: it does not answer' : 'down',
    ),
    facts([
      ['is', node?.self ? 'this node' : node?.kind === 'vm' ? 'a VM' : 'a remora node'],
      ['version', view?.version],
      ['sees', view?.answered ? `${list(view.sees).length} nodes` : undefined],
      ['member', member ? `${member.status} for ${time(member.for_ms)}` : undefined],
      ['companion', member && member.companion !== 'none' ? member.companion : undefined],
      ...(peer?.state === 'up' ? figures(peer) : []),
    ]),
    node?.status !== 'up' ? why(state.chosen, node?.reason ? explain(node.reason) : last_word(a)) : null,
  );
}
const figures = peer => [
  ['connected', `for ${time(peer.up_ms)}`],
  ['round trip', `${(peer.rtt_us / 1000).toFixed(1)} ms`],
  ['received', bytes(peer.bytes_in)],
  ['sent', bytes(peer.bytes_out)],
  ['messages', `${peer.messages_in} in, ${peer.messages_out} out`],
  ['waits', bytes(peer.waiting_bytes)],
  ['address', peer.address],
  ['release', peer.otp === 'remora' ? 'remora' : `OTP ${peer.otp}`],
];

// ---- who sees whom

// A VM does not list the hidden nodes that it sees.
function hidden_nodes() {
  return new Set(state.views.flatMap(view => [view.hidden && view.node, ...list(view.sees_hidden)]));
}
function show_matrix() {
  const sees = new Map(state.views.map(view => [view.node, view.answered ? new Set(list(view.sees)) : null]));
  for (const view of state.views) for (const other of list(view.sees)) if (!sees.has(other)) sees.set(other, null);
  const hidden = hidden_nodes();
  const names = [...sees.keys()].sort().slice(0, nodes_shown);
  const head = make(
    'tr',
    {},
    make('td'),
    make('td'),
    ...names.map((name, i) => make('th', { scope: 'col', title: name }, String(i + 1))),
  );
  const rows = names.map((name, i) =>
    make(
      'tr',
      {},
      make('th', { class: 'number' }, String(i + 1)),
      make('th', { scope: 'row' }, name),
      ...names.map(other => {
        const row = sees.get(name),
          as = other === name ? 'itself' : row?.has(other) ? 'sees' : !row || hidden.has(other) ? 'silent' : 'misses';
        const words = {
          itself: 'itself',
          silent: row ? 'hidden' : 'no answer',
          sees: `${name} sees ${other}`,
          misses: `${name} does not see ${other}`,
        }[as];
        return make(
          'td',
          { class: as, title: words, 'aria-label': words },
          { itself: '·', silent: '?', sees: '✓', misses: '✕' }[as],
        );
      }),
    ),
  );
  by('matrix-table').replaceChildren(make('table', {}, make('thead', {}, head), make('tbody', {}, ...rows)));
}

// ---- events and the last hour

let shown_events = events_shown;
function event_line(event) {
  const kind = event.level === 'error' || event.level === 'warning' ? 'bad' : '';
  const more = event.means ? why(event.n, `${event.means}. ${event.todo ? `To do: ${event.todo}.` : ''}`) : null;
  return make(
    'li',
    {},
    make('time', { datetime: new Date(event.t).toISOString() }, clock(event.t)),
    make('span', { class: kind }, event.text),
    more,
  );
}
function show_events() {
  const wanted = by('find-event').value.toLowerCase(),
    bad = by('only-bad').checked;
  const fits = event =>
    (state.at === null || event.t <= state.at) &&
    (!bad || event.level === 'warning' || event.level === 'error') &&
    (!wanted || JSON.stringify(event).toLowerCase().includes(wanted));
  const found = [];
  for (let i = state.events.length - 1; i >= 0 && found.length <= shown_events; --i)
    if (fits(state.events[i])) found.push(state.events[i]);
  by('more-events').hidden = found.length <= shown_events;
  by('event-list').replaceChildren(...found.slice(0, shown_events).map(event_line));
  if (!found.length) by('event-list').append(make('li', { class: 'quiet' }, 'None.'));
}
const span = () => {
  const end = Date.now(),
    start = Math.max(end - 36e5, Math.min(state.events[0]?.t ?? end, end - 6e4));
  return [start, end];
};
function show_marks() {
  const [start, end] = span(),
    width = by('marks').clientWidth || 300,
    counts = new Map();
  for (const event of state.events) {
    const x = Math.round((((event.t - start) / (end - start)) * width) / 3) * 3,
      bad = event.level === 'warning' || event.level === 'error';
    const was = counts.get(x) || [0, false];
    counts.set(x, [was[0] + 1, was[1] || bad]);
  }
  by('marks').replaceChildren(
    ...[...counts]
      .filter(([x]) => x >= 0)
      .map(([x, [count, bad]]) => {
        const size = Math.min(16, 4 + 3 * Math.log2(1 + count));
        return draw('rect', { x, y: 16 - size, width: 2, height: size, class: bad ? 'bad' : '' });
      }),
  );
}
function report_text() {
  const [start, end] = span(),
    until = state.at ?? end,
    { nodes, links } = cluster();
  const lines = [`${state.report.node} at ${new Date(until).toISOString()}`, ''];
  for (const [text, because] of problems()) lines.push(`! ${text}: ${because}`);
  lines.push(
    '',
    'Nodes:',
    ...nodes.map(node => `  ${node.name} ${node.status}`),
    '',
    'Not connected:',
    ...links.filter(link => link.as !== 'up').map(link => `  ${link.a} - ${link.b} (${link.as})`),
    '',
    'Events:',
  );
  for (const event of state.events)
    if (event.t >= start && event.t <= until && event.level !== 'debug')
      lines.push(`  ${new Date(event.t).toISOString()} ${event.level} ${event.text}`);
  return lines.join('\n') + '\n';
}
async function copy() {
  const text = report_text();
  try {
    await navigator.clipboard.writeText(text);
  } catch {
    // not on plain HTTP from elsewhere
    const area = make('textarea', { 'aria-label': 'Report' });
    area.value = text;
    document.body.append(area);
    area.select();
    document.execCommand('copy');
    area.remove();
  }
  by('copy').textContent = 'Copied';
  setTimeout(() => {
    by('copy').textContent = 'Copy as text';
  }, 1500);
}

// ---- tables

let table = 'peers',
  first = 0,
  answered = 0;
function sample() {
  const now = state.report.time_unix_ms,
    there = new Set();
  for (const peer of peers()) {
    there.add(peer.node);
    const was = state.rates.get(peer.node),
      total = peer.bytes_in + peer.bytes_out;
    const rates = was?.rates || [];
    if (was && now > was.now) rates.push((Math.max(0, total - was.total) * 1000) / (now - was.now));
    const trips = [...(was?.trips || []), (peer.rtt_us || 0) / 1000];
    state.rates.set(peer.node, { now, total, rates: rates.slice(-samples_max), trips: trips.slice(-samples_max) });
  }
  for (const name of state.rates.keys()) if (!there.has(name)) state.rates.delete(name);
}
// The last minute; `most` says what its top is.
function spark(rates, most) {
  const top = Math.max(1, ...rates);
  const points = rates
    .map(
      (rate, i) =>
        `${(90 - ((rates.length - 1 - i) * 90) / samples_max).toFixed(1)},${(18 - (16 * rate) / top).toFixed(1)}`,
    )
    .join(' ');
  return draw(
    'svg',
    {
      class: 'spark',
      viewBox: '0 0 90 20',
      role: 'img',
      'aria-label': `the last minute, at most ${most(top)}`,
    },
    draw('polyline', { points }),
  );
}
function table_of(head, rows, numbers = []) {
  const type = i => (numbers.includes(i) ? { class: 'number' } : {});
  return make(
    'table',
    {},
    make('thead', {}, make('tr', {}, ...head.map((text, i) => make('th', { scope: 'col', ...type(i) }, text)))),
    make('tbody', {}, ...rows.map(row => make('tr', {}, ...row.map((value, i) => make('td', type(i), value))))),
  );
}
function rows_of(head, rows, numbers) {
  by('rows').replaceChildren(rows.length ? table_of(head, rows, numbers) : make('p', { class: 'quiet' }, 'None.'));
}
const ask = (path, query = {}) =>
  fetch(`${path}?${new URLSearchParams(query)}`)
    .then(answer => answer.json())
    .catch(() => null);
function pages(found, count) {
  by('found').textContent = found > count ? `${first + 1} to ${first + count} of ${found}` : `${found}`;
  by('back').disabled = first === 0;
  by('next').disabled = first + count >= found;
}
function show_peers() {
  const wanted = by('find-row').value,
    all = peers().filter(peer => peer.node.includes(wanted)),
    some = all.slice(first, first + page_rows);
  rows_of(
    ['Node', 'State', 'For', 'Round trip', '', 'Received', 'Sent', 'Traffic', 'Waits'],
    some.map(peer =>
      peer.state !== 'up'
        ? [peer.node, peer.state, '', '', '', '', '', '', '']
        : [
            peer.node,
            peer.busy ? 'reads slowly' : 'up',
            time(peer.up_ms),
            `${(peer.rtt_us / 1000).toFixed(1)} ms`,
            spark(state.rates.get(peer.node)?.trips || [], top => `${top.toFixed(1)} ms`),
            bytes(peer.bytes_in),
            bytes(peer.bytes_out),
            spark(state.rates.get(peer.node)?.rates || [], top => `${bytes(top)} a second`),
            bytes(peer.waiting_bytes),
          ],
    ),
    [2, 3, 5, 6, 8],
  );
  pages(all.length, some.length);
}
async function show_rows() {
  if (table === 'peers') return show_peers();
  const asked = ++answered;
  const said = await ask('list', { of: table, find: by('find-row').value, from: first });
  if (!said || asked !== answered) return; // another question was asked meanwhile
  rows_of(said.columns, list(said.rows).map(list));
  pages(said.found, list(said.rows).length);
}

// ---- entities

const measures = ['queue', 'restarts', 'failed_starts', 'expired_calls', 'dropped_messages', 'store_failures'];
const heading = field => field.replace('_', ' ');
const last_exit = key => key.last_exit && `${time(key.last_exit_ms)} ago: ${key.last_exit}`;

// A node keeps its colour while the page is open. No hue is red, because red means trouble.
const hues = new Map();
function shard_cell(classes, node, title) {
  const cell = make('span', { class: `shard ${classes}`, title });
  if (node && !hues.has(node)) hues.set(node, 35 + ((180 + hues.size * 107) % 280));
  if (node) cell.style.backgroundColor = `hsl(${hues.get(node)} 50% 48%)`;
  return cell;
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
  if (!kind.keys.length && kind.silent.length) return '';
  if (!kind.keys.length) return make('p', { class: 'quiet' }, 'No key has a queue, or has failed in the last hour.');
  const shown = measures.filter(measure => kind.keys.some(key => key[measure]));
  const rows = kind.keys.map(key => {
    const button = make('button', { type: 'button', 'data-entity': `${kind.name} ${key.key}` }, key.key);
    button.addEventListener('click', () => {
      by('key-kind').value = kind.name;
      by('key-text').value = key.key;
      find_key();
    });
    const trouble = make('span', { class: 'bad' }, key.trouble);
    return [button, key.node, trouble, ...shown.map(measure => key[measure]), last_exit(key)];
  });
  const numbers = shown.map((_, i) => i + 3);
  return table_of(['key', 'node', 'now', ...shown.map(heading), 'last exit'], rows, numbers);
}
function show_entities() {
  by('entities').hidden = by('entities-link').hidden = !kinds.length;
  const offered = new Set([...by('key-kind').options].map(option => option.value));
  for (const { name } of kinds) if (!offered.has(name)) by('key-kind').append(make('option', { value: name }, name));
  const focused = document.activeElement?.dataset?.entity;
  const scrolled = [...by('kinds').querySelectorAll('.scroll')].map(box => box.scrollLeft);
  by('kinds').replaceChildren(
    ...kinds.flatMap(kind => [
      make('h3', {}, `${kind.name} `, make('span', { class: 'quiet' }, `${kind.shards} shards, ${kind.moves} moves`)),
      shard_grid(kind),
      shard_legend(kind),
      ...kind.silent.map(node =>
        make('p', { class: 'bad' }, `The keys of ${node} are missing: no answer.`),
      ),
      make('div', { class: 'scroll' }, key_table(kind)),
    ]),
  );
  for (const [i, box] of by('kinds').querySelectorAll('.scroll').entries()) box.scrollLeft = scrolled[i] ?? 0;
  if (focused) document.querySelector(`[data-entity="${CSS.escape(focused)}"]`)?.focus({ preventScroll: true });
}

// Each survey asks all nodes, so there is one a second at most, and none for a hidden tab.
let kinds = [],
  next_survey = 0;
async function survey_entities() {
  if (Date.now() < next_survey || document.hidden) return;
  next_survey = Infinity;
  kinds = state.report.entities ? ((await ask('entities')) ?? kinds) : [];
  next_survey = Date.now() + 1000;
  show_entities();
}

let lookups = 0;
async function find_key() {
  const asked = ++lookups;
  by('key-found').replaceChildren(make('p', { class: 'quiet' }, 'Asking its owner…'));
  const key = await ask('entity', { kind: by('key-kind').value, key: by('key-text').value });
  if (asked !== lookups) return;
  if (!key || key.error)
    return by('key-found').replaceChildren(make('p', { class: 'bad' }, key?.error ?? 'The node does not answer.'));
  const counts = measures.filter(measure => key[measure] || (measure === 'queue' && !key.problem));
  const fields = ['key', 'shard', 'node', 'token', 'state', 'problem', 'doubt', ...counts];
  by('key-found').replaceChildren(
    facts([...fields.map(field => [heading(field), key[field]]), ['last exit', last_exit(key)]]),
  );
  by('key-found').scrollIntoView({ block: 'nearest' });
}

// ---- this node

function show_cards() {
  const r = state.report,
    cards = [];
  const card = (title, pairs) => cards.push(make('div', {}, make('h3', {}, title), facts(pairs)));
  card('Program', [
    ['version', r.version],
    ['up for', time(r.uptime_ms)],
    ['port', r.port],
    ['between nodes', r.settings.tls ? 'TLS' : 'no TLS'],
    ['processes', r.processes],
    ['net_ticktime', `${r.settings.net_ticktime} s`],
  ]);
  if (r.names)
    card('Names and groups', [
      ['global names', r.names.registered],
      ['shared with', `${r.names.shared_with} nodes`],
      ['clashes', r.names.clashes],
      ...list(r.scopes).map(scope => [
        `scope ${scope.scope}`,
        `${scope.groups} groups, ${scope.joined_here} joined here`,
      ]),
      ...list(r.native_scopes).map(scope => [`native scope ${scope.scope}`, `${scope.entries} entries`]),
    ]);
  if (r.election)
    card('Election', [
      ['arbiter', r.election.arbiter],
      ['leader', r.election.leader],
      ['term', r.election.term],
      ['token', r.election.token],
      ['this node', r.election.role],
      ['lease', r.election.lease_ms ? `${r.election.lease_ms} ms left` : undefined],
      ['voters', r.election.has_voters ? list(r.election.voters).map(short_name).join(', ') : undefined],
    ]);
  if (r.membership)
    card('Members', [
      ['alive', r.membership.alive],
      ['suspect', r.membership.suspect],
      ['dead', r.membership.dead],
      ['left', r.membership.left],
      ['health', r.membership.multiplier === 1 ? 'well' : `hears late (${r.membership.multiplier})`],
    ]);
  if (r.discovery)
    card('Discovery', [
      ['state', r.discovery.state],
      ...list(r.discovery.sources).map(source => [
        source.source,
        source.trouble?.t ? source.trouble.t[1] : `${source.nodes} nodes`,
      ]),
    ]);
  const full = list(r.limits)
    .filter(limit => limit.used && limit.max)
    .sort((a, b) => b.used / b.max - a.used / a.max)
    .slice(0, 5);
  card(
    'Limits, fullest first',
    full.map(limit => [limit.limit, `${((limit.used / limit.max) * 100).toFixed(1)} %`]),
  );
  by('cards').replaceChildren(...cards);
}

function show_head() {
  const r = state.report,
    ready = !list(r.not_ready).length;
  document.title = `${r.node} – remora`;
  by('node').textContent = r.node;
  const healthy = !list(r.problems).length;
  const word = !ready ? 'not ready' : healthy ? 'ready' : 'ready, but not healthy'; // said aloud when it changes, and only then
  if (by('ready').textContent !== word) by('ready').textContent = word;
  by('ready').className = `pill ${!ready ? 'bad' : healthy ? 'good' : 'half'}`;
  by('about').textContent =
    `remora ${r.version}, up for ${time(r.uptime_ms)}, ${peers().filter(peer => peer.state === 'up').length} peers` +
    (r.vm ? `, companion of ${r.vm.node}` : '');
}
function show_problems() {
  const found = problems();
  by('problems').hidden = !found.length;
  by('problem-list').replaceChildren(
    ...found.map(([text, because]) =>
      make('li', {}, make('span', { class: 'bad' }, text), ' ', why(text.replace(/( for |: the key ).*/, ''), because)),
    ),
  );
}

function show() {
  if (!state.report) return;
  show_head();
  show_problems();
  show_graph();
  show_details();
  show_matrix();
  show_marks();
  show_cards();
  if (table === 'peers') show_peers();
}

// ---- what comes, and what is pressed

let events_due = false;
function hear(event) {
  for (const line of event.data.split('\n')) state.events.push(JSON.parse(line));
  if (state.events.length > events_max) state.events.splice(0, state.events.length - events_max);
  if (events_due) return;
  events_due = true;
  requestAnimationFrame(() => {
    events_due = false;
    show_events();
    show_marks();
  });
}
const source = new EventSource('events');
source.addEventListener('log', hear);
source.addEventListener('state', event => {
  const said = JSON.parse(event.data);
  state.report = said.report;
  state.views = list(said.views).filter(view => typeof view === 'object');
  sample();
  show();
  survey_entities();
});
source.addEventListener('error', () => {
  // it tries again by itself
  by('ready').textContent = 'no connection to the node';
  by('ready').className = 'pill bad';
});
fetch('reasons')
  .then(answer => answer.json())
  .then(all => {
    for (const one of all) state.reasons.set(one.word, one);
  });

by('when').addEventListener('input', () => {
  const [start, end] = span(),
    value = Number(by('when').value);
  state.at = value >= 1000 ? null : start + ((end - start) * value) / 1000;
  by('when-text').textContent = state.at === null ? 'now' : clock(state.at);
  by('when').setAttribute('aria-valuetext', by('when-text').textContent);
  by('moment').hidden = by('now').hidden = state.at === null;
  by('moment').textContent = state.at === null ? '' : `as it was at ${clock(state.at)}`;
  show();
  show_events();
});
by('now').addEventListener('click', () => {
  by('when').value = 1000;
  by('when').dispatchEvent(new Event('input'));
});
by('find-key').addEventListener('submit', event => {
  event.preventDefault();
  find_key();
});
by('copy').addEventListener('click', copy);
by('find-event').addEventListener('input', show_events);
by('only-bad').addEventListener('input', show_events);
by('more-events').addEventListener('click', () => {
  shown_events += events_shown;
  show_events();
});
let typing;
by('find-row').addEventListener('input', () => {
  clearTimeout(typing);
  typing = setTimeout(() => {
    first = 0;
    show_rows();
  }, 200);
});
by('tabs').addEventListener('click', event => {
  if (!event.target.dataset.of) return;
  table = event.target.dataset.of;
  first = 0;
  for (const tab of by('tabs').children) tab.setAttribute('aria-pressed', String(tab === event.target));
  show_rows();
});
by('back').addEventListener('click', () => {
  first = Math.max(0, first - page_rows);
  show_rows();
});
by('next').addEventListener('click', () => {
  first += page_rows;
  show_rows();
});
addEventListener('resize', show);
