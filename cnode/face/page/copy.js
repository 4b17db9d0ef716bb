// "Copy as text": the last report with its own time, and the events.
import { find_cluster, link_words, status_words } from './cluster.js';
import { by, make, patch } from './dom.js';
import { find_problems } from './problems.js';
import { absences, state } from './state.js';

function report_text() {
  const cluster = find_cluster();
  const iso = ms => new Date(ms).toISOString();
  const lists = {
    Problems: find_problems(cluster).map(one => `${one.text}. ${one.advice ?? ''}`),
    Nodes: cluster.nodes.filter(node => !node.absence).map(node => `${node.name} ${status_words[node.status]}`),
    Absent: absences().map(one => one.text),
    Links: cluster.links
      .filter(link => link.status !== 'up')
      .map(link => `${link.a.name} - ${link.b.name}: ${link_words[link.status]}`),
    Events: state.events.filter(one => one.level !== 'debug').map(one => `${iso(one.t)} ${one.level} ${one.text}`),
  };
  const sections = Object.entries(lists)
    .filter(([, lines]) => lines.length)
    .map(([title, lines]) => [`${title}:`, ...lines].join('\n  '));
  const heading = `${state.report.node} at ${iso(state.report.time_unix_ms)}`;
  return [heading, state.staleness, ...sections].filter(Boolean).join('\n\n') + '\n';
}

// A page on plain HTTP from another host has no navigator.clipboard.
function copy_by_selection(text) {
  const area = make('textarea', { 'aria-label': 'Report' }, text);
  by('copy').after(area);
  area.select();
  const is_copied = document.execCommand('copy');
  area.remove();
  by('copy').focus();
  return is_copied;
}

by('copy').addEventListener('click', async () => {
  if (!state.report) return;
  const text = report_text();
  let is_copied = true;
  try {
    await navigator.clipboard.writeText(text);
  } catch {
    is_copied = copy_by_selection(text);
  }
  patch(by('copy'), is_copied ? 'Copied' : 'The browser refuses to copy');
  setTimeout(() => patch(by('copy'), 'Copy as text'), 1500);
});
