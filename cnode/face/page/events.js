// The list of events, the newest first.
import { by, make, patch } from './dom.js';
import { advice, clock } from './format.js';
import { state } from './state.js';
import { why } from './widgets.js';

const page_events = 100;
const tones = { warning: 'half', error: 'bad' };
let shown = page_events;

const item = event =>
  make(
    'li',
    { 'data-key': event.n },
    make('time', { datetime: new Date(event.t).toISOString() }, clock(event.t)),
    make('span', { class: tones[event.level] }, event.text),
    why(advice(event)),
  );

export function show_events() {
  const wanted = by('find-event').value.trim().toLowerCase();
  const only_bad = by('only-bad').checked;
  const has_wanted = event => !wanted || Object.values(event).join('\n').toLowerCase().includes(wanted);
  const found = state.events.filter(event => (!only_bad || tones[event.level]) && has_wanted(event));
  by('more-events').hidden = found.length <= page_events;
  by('more-events').setAttribute('aria-disabled', found.length <= shown);
  const items = found.slice(-shown).reverse().map(item);
  patch(by('event-list'), items.length ? items : make('li', { class: 'quiet' }, 'None.'));
}

by('find-event').addEventListener('input', show_events);
by('only-bad').addEventListener('input', show_events);
by('more-events').addEventListener('click', () => {
  shown += page_events;
  show_events();
});
