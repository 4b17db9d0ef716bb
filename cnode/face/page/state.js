// What the node has reported, and the parts of it that several sections read.

export const state = {
  report: null,
  views: [],
  events: [],
  kinds: [], // This is the last survey of the entities.
  reasons: new Map(),
  staleness: '', // It says why the rest is out of date, if it is.
};

export const list = value => (Array.isArray(value) ? value : []); // Erlang's [] and "" are one.
export const peers = () => list(state.report.peers).filter(peer => !peer.command);
export const members = () => list(state.report.membership?.members);
export const absences = () => list(state.report.absences);
