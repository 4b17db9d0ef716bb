// A worker that reads /events for all tabs, because a browser opens only six connections to a host.
// It uses fetch: EventSource gives up after an HTTP error, hides its reason, and never notices silence.
import { failure_of, request } from './http.js';

const silence_ms_max = 5000;
const retry_ms = 1000;
const events_max = 10000;

const news = { state: null, heard_at: Date.now(), failure: '' };
const events = [];
const waiting = new Set();
let version = 0;
let event_count = 0;
let last_id = '';

function publish(change) {
  Object.assign(news, change);
  ++version;
  for (const answer of waiting) answer();
  waiting.clear();
}

function receive(message) {
  const lines = message.split('\n');
  const field = name => lines.filter(line => line.startsWith(`${name}: `)).map(line => line.slice(name.length + 2));
  const [type] = field('event');
  const data = field('data').map(line => JSON.parse(line));
  if (type === 'state') return publish({ state: data[0], heard_at: Date.now(), failure: '' });
  if (type !== 'log') return;
  [last_id] = field('id');
  for (const event of data) events.push({ ...event, n: ++event_count });
  events.splice(0, events.length - events_max);
  publish();
}

async function read_stream() {
  const silence = new AbortController();
  const watch = () => setTimeout(() => silence.abort(), silence_ms_max);
  let timer = watch();
  try {
    const answer = await request('events', { headers: { 'Last-Event-ID': last_id }, signal: silence.signal });
    const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
    for (let rest = '', part; !(part = await reader.read()).done; ) {
      clearTimeout(timer);
      timer = watch();
      const messages = (rest + part.value).split('\n\n');
      rest = messages.pop();
      messages.forEach(receive);
    }
    return 'the connection has closed';
  } catch (error) {
    return failure_of(error);
  } finally {
    silence.abort();
  }
}

async function follow() {
  publish({ failure: await read_stream() });
  setTimeout(follow, retry_ms);
}

// A tab asks for each update, so nothing piles up for one that is frozen or closed.
function serve(tab) {
  let seen_version = 0;
  let seen_event = 0;
  const answer = () => {
    tab.postMessage({ ...news, events: events.filter(event => event.n > seen_event), first_event: events[0]?.n });
    seen_version = version;
    seen_event = event_count;
  };
  tab.onmessage = () => (seen_version < version ? answer() : waiting.add(answer));
}

if ('onconnect' in self) self.onconnect = ({ ports }) => serve(ports[0]);
else serve(self);
follow();
