// The panel beside the graph, with the figures of the chosen node or link.
import { kind_words, link_tone, link_words, node_tone, status_words } from './cluster.js';
import { by, make, patch } from './dom.js';
import { advice, bytes, clock, count, sentence, short_name, time } from './format.js';
import { absences, list, members, peers, state } from './state.js';
import { facts, note, why } from './widgets.js';

function figures(name) {
  const peer = peers().find(one => one.node === name && one.state === 'up');
  if (!peer) return [];
  return [
    ['connected', `for ${time(peer.up_ms)}`],
    ['round trip', `${(peer.rtt_us / 1000).toFixed(1)} ms`],
    ['received', bytes(peer.bytes_in)],
    ['sent', bytes(peer.bytes_out)],
    ['messages', `${peer.messages_in} in, ${peer.messages_out} out`],
    ['waits', bytes(peer.waiting_bytes)],
    ['address', peer.address],
    ['release', peer.otp === 'remora' ? 'remora' : `OTP ${peer.otp}`],
  ];
}

function explain({ name, absence, reason }) {
  if (absence) return `${absence.text}. ${advice(absence)}`;
  if (reason?.length) return advice(state.reasons.get(reason)) || sentence(reason);
  const event = state.events.findLast(one => one.peer === name && one.level !== 'debug' && one.event !== 'peer_up');
  return event ? `${clock(event.t)}: ${event.text}. ${advice(event)}` : 'There is no event about it.';
}

function link_details(link) {
  const { a, b } = link;
  const other = b.self ? a : b;
  return [
    make('h3', {}, `${short_name(a.name)} – ${short_name(b.name)}`),
    note(link_words[link.status], link_tone(link)),
    facts([['ends', `${a.name}, ${b.name}`], ...(a.self || b.self ? figures(other.name) : [])]),
    link.status !== 'up' && why(explain([a, b].find(end => end.status !== 'up') ?? other)),
  ];
}

function node_details(node) {
  const view = state.views.find(one => one.node === node.name);
  const member = members().find(one => one.node === node.name);
  return [
    make('h3', {}, node.name),
    note(node.absence?.text ?? status_words[node.status], node_tone(node)),
    facts([
      ['is', node.self ? 'this node' : kind_words[node.kind]],
      ['version', view?.version],
      ['sees', view?.answered ? count(list(view.sees).length, 'node') : undefined],
      ['absent', node.absence && `for ${time(node.absence.for_ms)}`],
      ['member', member && `${member.status} for ${time(member.for_ms)}`],
      ['companion', member?.companion === 'none' ? undefined : member?.companion],
      ...figures(node.name),
    ]),
    node.status !== 'up' && why(explain(node)),
  ];
}

export function show_details({ nodes, links }, chosen) {
  const node = nodes.find(one => one.name === chosen);
  const link = links.find(one => one.key === chosen);
  const stop = absences().find(one => one.node === chosen);
  const hint = note(stop?.text ?? 'Choose a node or a link to see its figures.');
  patch(by('details'), node ? node_details(node) : link ? link_details(link) : hint);
}
