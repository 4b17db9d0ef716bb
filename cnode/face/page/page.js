// The live page: it connects to the node, and shows each section again whenever there is news.
import './copy.js';

import { show_cards } from './cards.js';
import { find_cluster } from './cluster.js';
import { connect } from './connection.js';
import { by, patch } from './dom.js';
import { survey_entities } from './entities.js';
import { show_events } from './events.js';
import { listen_to_graph, show_graph } from './graph.js';
import { ask, paced } from './http.js';
import { show_matrix } from './matrix.js';
import { sample_peers } from './peers.js';
import { find_problems, show_header, show_problems } from './problems.js';
import { list, state } from './state.js';
import { refresh_table } from './tables.js';

function show() {
  patch(by('stale'), state.staleness);
  document.body.classList.toggle('stale', !!state.staleness);
  show_events();
  if (!state.report) return;
  const cluster = find_cluster();
  const problems = find_problems(cluster);
  show_header(problems);
  show_problems(problems);
  show_graph(cluster);
  show_matrix(cluster);
  show_cards();
}

const load_reasons = paced(async () => {
  if (!state.reasons.size) state.reasons = new Map(list(await ask('reasons')).map(one => [one.word, one]));
});

connect(() => {
  show();
  if (!state.report) return;
  sample_peers();
  if (state.staleness) return;
  refresh_table();
  survey_entities(show);
  load_reasons();
});
listen_to_graph(show);
addEventListener('resize', show);
