// Numbers, names and advice as people read them.

export function time(ms) {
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
export function bytes(n) {
  let unit = 0;
  const units = ['B', 'kB', 'MB', 'GB', 'TB'];
  for (; n >= 999.5 && unit < 4; ++unit) n /= 1000;
  return `${n.toFixed(unit && n < 9.95 ? 1 : 0)} ${units[unit]}`;
}
export const clock = t => new Date(t).toLocaleTimeString([], { hour12: false });
export const short_name = node => node.split('@')[0];
export const host = node => node.split('@')[1] || '';
export const count = (n, noun) => `${n} ${noun}${n === 1 ? '' : 's'}`;
export const sentence = text => (text?.length ? `${text[0].toUpperCase()}${text.slice(1)}.` : '');
export const advice = ({ means, todo } = {}) =>
  [sentence(means), todo?.length && `To do: ${todo}.`].filter(Boolean).join(' ');
