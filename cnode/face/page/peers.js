// The rows of the table of peers, with the last minute of each connection.
import { draw } from './dom.js';
import { bytes, time } from './format.js';
import { peers, state } from './state.js';

const samples_max = 60;
let histories = new Map();

function next_history(peer, now) {
  const was = histories.get(peer.node);
  const total = peer.bytes_in + peer.bytes_out;
  if (!was || peer.up_ms < was.up_ms) return { now, total, up_ms: peer.up_ms, rates: [], trips: [] };
  // A report also follows each event, but a sample stands for about a second.
  if (now - was.now < 900) return was;
  const add = (samples, value) => [...samples, value].slice(-samples_max);
  const rate = (Math.max(0, total - was.total) * 1000) / (now - was.now);
  return { now, total, up_ms: peer.up_ms, rates: add(was.rates, rate), trips: add(was.trips, peer.rtt_us / 1000) };
}

export function sample_peers() {
  const connected = peers().filter(peer => peer.state === 'up');
  histories = new Map(connected.map(peer => [peer.node, next_history(peer, state.report.uptime_ms)]));
}

function sparkline(samples, format) {
  const top = Math.max(1, ...samples);
  const point = (sample, i) =>
    [90 - ((samples.length - 1 - i) * 90) / samples_max, 18 - (16 * sample) / top].map(n => n.toFixed(1));
  return draw(
    'svg',
    { class: 'spark', viewBox: '0 0 90 20', role: 'img', 'aria-label': `the last minute, at most ${format(top)}` },
    draw('polyline', { points: samples.map(point).join(' ') }),
  );
}

function row(peer) {
  if (peer.state !== 'up') return [peer.node, peer.state, ...Array(7).fill('')];
  const { trips, rates } = histories.get(peer.node);
  const ms = value => `${value.toFixed(1)} ms`;
  return [
    peer.node,
    peer.busy ? 'reads slowly' : 'up',
    time(peer.up_ms),
    ms(peer.rtt_us / 1000),
    sparkline(trips, ms),
    bytes(peer.bytes_in),
    bytes(peer.bytes_out),
    sparkline(rates, top => `${bytes(top)} a second`),
    bytes(peer.waiting_bytes),
  ];
}

// The result has the form of an answer to /list.
export function list_peers(wanted, from, to) {
  const found = peers().filter(peer => peer.node.includes(wanted.trim()));
  return {
    columns: ['Node', 'State', 'For', 'Round trip', '', 'Received', 'Sent', 'Traffic', 'Waits'],
    numbers: [2, 3, 5, 6, 8],
    found: found.length,
    rows: found.slice(from, to).map(row),
  };
}
