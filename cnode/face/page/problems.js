// The list of problems, and the header, whose pill sums that list up.
import { by, make, patch } from './dom.js';
import { count, sentence, time } from './format.js';
import { list, peers, state } from './state.js';
import { why } from './widgets.js';

function own_problems() {
  const effect = problem =>
    problem.blocks_readiness
      ? '/readyz fails, so load balancers send this node no traffic.'
      : 'This problem does not affect /readyz.';
  return list(state.report.problems).map(one => ({ ...one, advice: `${sentence(one.todo)} ${effect(one)}` }));
}

function entity_problems(kind) {
  const elsewhere = list(kind.problems).filter(one => one.companion !== state.report.node && one.kind !== 'entities');
  const silent = list(kind.silent).map(node => ({
    kind: 'silent',
    text: `${node} has not listed its keys of ${kind.name}`,
    is_warning: true,
  }));
  return [
    ...elsewhere.map(one => ({ ...one, text: `${one.companion}: ${one.text}`, advice: sentence(one.todo) })),
    ...silent,
  ];
}

// Only the views of all nodes show this. An absent node has its own problem.
function link_problems(links) {
  const is_one_sided = ({ a, b, status }) => status === 'half' && a.status === 'up' && b.status === 'up';
  const [first, ...rest] = links.filter(is_one_sided);
  if (!first) return [];
  const more = rest.length ? `, and so are ${count(rest.length, 'more pair')}` : '';
  const text = `${first.a.name} and ${first.b.name} are connected on one side only${more}`;
  const advice = 'One node has lost the connection. The other will notice within net_ticktime.';
  return [{ kind: 'one_sided', text, advice, is_warning: true }];
}

export const find_problems = ({ links }) => [
  ...own_problems(),
  ...state.kinds.flatMap(entity_problems),
  ...link_problems(links),
];

function verdict(problems) {
  if (state.staleness) return ['no news', 'quiet'];
  if (list(state.report.not_ready).length) return ['not ready', 'bad'];
  if (problems.some(one => !one.is_warning)) return ['ready, but not healthy', 'half'];
  return problems.length ? ['ready, with warnings', 'half'] : ['ready', 'good'];
}

export function show_header(problems) {
  const { node, version, uptime_ms, vm } = state.report;
  const [word, tone] = verdict(problems);
  const connected = count(peers().filter(peer => peer.state === 'up').length, 'peer');
  document.title = `${state.staleness && 'No news: '}${node} – remora`;
  patch(by('node'), node);
  patch(by('ready'), word);
  by('ready').className = `pill ${tone}`;
  patch(by('about'), `remora ${version}, up for ${time(uptime_ms)}, ${connected}`, vm && `, companion of ${vm.node}`);
}

export function show_problems(problems) {
  // The text is not part of the key, because its figures change.
  const item = one =>
    make(
      'li',
      { 'data-key': [one.companion, one.kind, one.todo].join(' ') },
      make('span', { class: one.is_warning ? 'half' : 'bad' }, one.text),
      why(one.advice),
    );
  by('problems').hidden = !problems.length;
  by('problems').classList.toggle('severe', !problems.every(one => one.is_warning));
  patch(by('problem-list'), problems.map(item));
}
