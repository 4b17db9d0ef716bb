// Requests to the node, and the reasons why they fail.

const answer_ms_max = 10000; // The node waits up to 8 s for the owner of a key.
const pause_ms = 900; // It is a little less than the time between two reports.

class Refusal extends Error {}

export async function request(path, options) {
  // fetch refuses a relative URL if the page's own contains the token.
  const answer = await fetch(Object.assign(new URL(path, location.href), { username: '', password: '' }), options);
  if (answer.ok) return answer;
  // The node gives its reason as plain text. A proxy sends a whole page.
  const is_plain = answer.headers.get('Content-Type')?.startsWith('text/plain');
  const reason = (is_plain && (await answer.text()).trim().slice(0, 400)) || answer.statusText;
  throw new Refusal(reason ? `${reason} (HTTP ${answer.status})` : `HTTP ${answer.status}`);
}

export function failure_of(error) {
  if (error instanceof Refusal) return error.message;
  if (error instanceof SyntaxError) return 'the answer is not valid JSON';
  return error instanceof TypeError ? 'the node cannot be reached' : 'the node does not answer';
}

// A failure has the form of the node's own: {error: text}.
export const ask = (path, query = {}) =>
  request(`${path}?${new URLSearchParams(query)}`, { signal: AbortSignal.timeout(answer_ms_max) })
    .then(answer => answer.json())
    .catch(error => ({ error: failure_of(error) }));

// A slow refresh, such as the search of a large table, runs less often.
const pause_after = took_ms => Math.min(Math.max(pause_ms, 5 * took_ms), 5 * pause_ms);

// A refresh costs the node time, so it runs one at a time, about once a second, and not in a hidden tab.
export function paced(refresh) {
  let due = 0;
  return async (...args) => {
    if (performance.now() < due || document.hidden) return;
    const began = performance.now();
    due = Infinity;
    await refresh(...args).finally(() => (due = began + pause_after(performance.now() - began)));
  };
}
