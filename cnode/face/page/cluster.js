// The nodes and the links between them, from this node's report and the views of all nodes.
// The cause of an absence comes only from the report.
import { absences, list, members, peers, state } from './state.js';

export const nodes_shown = 40;
const nodes_max = 1000;
const unconnected_shown = 5;

export const link_words = { up: 'connected', half: 'connected on one side, or being dialled', cut: 'not connected' };
export const kind_words = { vm: 'a VM', companion: 'a remora node', unknown: 'a node' };
export const status_words = { up: 'alive', suspect: 'suspect', crashed: 'crashed', gone: 'not connected' };

function known_kinds() {
  const kinds = { otp: 'vm', beam: 'vm', vm: 'vm', remora: 'companion' };
  const sources = [...members(), ...peers(), ...state.views, ...absences()].filter(one => kinds[one.kind]);
  return new Map(sources.map(one => [one.node, kinds[one.kind]])).set(state.report.vm?.node, 'vm');
}

function find_nodes() {
  const self = state.report.node;
  const kinds = known_kinds();
  const nodes = new Map();
  const node = (name, more) => {
    if (!nodes.has(name))
      nodes.set(name, { name, kind: kinds.get(name) ?? 'unknown', status: 'up', self: name === self });
    Object.assign(nodes.get(name), more);
  };
  node(self);
  if (state.report.vm) node(state.report.vm.node);
  // Thousands of listed nodes may be unconnected. The graph has a few of them, and the list of problems counts all.
  const unconnected = list(state.report.discovery?.nodes).filter(one => one.companion?.up === false);
  for (const peer of peers())
    if (peer.state === 'up') node(peer.node);
    else if (unconnected.length <= unconnected_shown) node(peer.node, { status: 'gone' });
  for (const member of members().filter(one => one.counts && one.status !== 'left' && !one.has_departed))
    node(member.node, { status: { alive: 'up', suspect: 'suspect', dead: 'gone' }[member.status] });
  for (const [i, one] of unconnected.entries())
    if (i < unconnected_shown || nodes.has(one.node)) node(one.node, { status: 'gone', reason: one.companion.reason });
  for (const view of state.views) for (const other of list(view.sees)) if (nodes.size < nodes_max) node(other);
  for (const absence of absences())
    if (absence.cause === 'stopped') nodes.delete(absence.node);
    else node(absence.node, { status: absence.cause === 'crashed' ? 'crashed' : 'gone', absence });
  return [...nodes.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
}

function find_links(nodes, sees) {
  const dialled = new Set(peers().flatMap(peer => (peer.state === 'up' ? [] : peer.node)));
  const status_of = (a, b) => {
    const sides = [sees(a.name, b.name), sees(b.name, a.name)];
    const is_ours = a.self || b.self;
    if (sides.includes(true)) return sides.includes(false) ? 'half' : 'up';
    if (is_ours && dialled.has(a.self ? b.name : a.name)) return 'half';
    return is_ours || !sides.includes(undefined) ? 'cut' : undefined;
  };
  return nodes.flatMap((a, i) =>
    nodes.slice(i + 1).flatMap(b => {
      const status = status_of(a, b);
      return status ? { a, b, status, key: `${a.name} ${b.name}` } : [];
    }),
  );
}

// `sees(a, b)` is undefined if `a` has not answered, or if `b` is hidden, because a VM does not list those.
export function find_cluster() {
  const hidden = new Set(state.views.flatMap(view => [view.hidden && view.node, ...list(view.sees_hidden)]));
  const seen = new Map(state.views.filter(view => view.answered).map(view => [view.node, new Set(list(view.sees))]));
  const sees = (a, b) => seen.get(a)?.has(b) || (hidden.has(b) || !seen.has(a) ? undefined : false);
  const nodes = find_nodes();
  return { nodes, links: find_links(nodes, sees), sees, has_answered: name => seen.has(name) };
}

// Only the node can tell whether a missing node or link is a fault. It may have stopped, or still be connecting.
export const missing_tone = () => (list(state.report.problems).every(one => one.is_warning) ? 'quiet' : 'bad');

export function node_tone({ status, absence }) {
  if (status === 'gone') return absence ? 'bad' : missing_tone();
  return status === 'up' ? 'good' : 'half';
}

// The links of a crashed node are no worse than the crash.
export function link_tone({ a, b, status }) {
  if (status === 'up') return 'good';
  return status === 'half' || a.status === 'crashed' || b.status === 'crashed' ? 'half' : missing_tone();
}
