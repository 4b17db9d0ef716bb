// Keeps the state current from the worker's news, and notices when they stop.
import { clock, sentence } from './format.js';
import { list, state } from './state.js';

const stale_after_ms = 4000; // The node reports each second.

function subscribe(receive) {
  // Some mobile browsers have no shared workers.
  const worker = new (globalThis.SharedWorker ?? Worker)('feed.js', { type: 'module' });
  const port = worker.port ?? worker;
  // The node has gone while the worker was loading.
  worker.onerror = () => setTimeout(() => subscribe(receive), 1000);
  port.onmessage = ({ data }) => {
    port.postMessage('next');
    receive(data);
  };
  port.postMessage('next');
}

// `changed` runs after each change of the state.
export function connect(changed) {
  let news = { heard_at: Date.now() };
  function find_staleness() {
    if (!news.failure && Date.now() - news.heard_at < stale_after_ms) return '';
    const since = state.report ? `since ${clock(news.heard_at)}, so this page is out of date` : 'yet';
    return `No news from the node ${since}. ${sentence(news.failure)} The page keeps trying.`;
  }
  subscribe(data => {
    news = data;
    state.report = news.state?.report;
    state.views = list(news.state?.views).filter(view => typeof view === 'object');
    state.events = [...state.events.filter(event => event.n >= news.first_event), ...news.events];
    state.staleness = find_staleness();
    changed();
  });
  setInterval(() => {
    if (state.staleness === find_staleness()) return;
    state.staleness = find_staleness();
    changed();
  }, 500);
}
