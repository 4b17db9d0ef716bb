// The cards with this node's own figures.
import { by, make, patch } from './dom.js';
import { short_name, time } from './format.js';
import { list, state } from './state.js';
import { facts } from './widgets.js';

export function show_cards() {
  const r = state.report,
    cards = [];
  const card = (title, pairs) => cards.push(make('div', { 'data-key': title }, make('h3', {}, title), facts(pairs)));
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
  const singletons = list(r.singletons).map(({ name, node }) => [name, node === 'none' ? 'runs nowhere' : node]);
  if (singletons.length) card('Singletons', singletons);
  if (r.membership)
    card('Members', [
      ['alive', r.membership.alive],
      ['suspect', r.membership.suspect],
      ['dead', r.membership.dead - r.membership.departed],
      ['left', r.membership.left + r.membership.departed],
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
  patch(by('cards'), cards);
}
