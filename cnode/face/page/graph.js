// The picture of the cluster, in which a node or a link can be chosen.
import { kind_words, link_tone, link_words, node_tone, nodes_shown, status_words } from './cluster.js';
import { show_details } from './details.js';
import { by, draw, patch } from './dom.js';
import { host, short_name } from './format.js';
import { state } from './state.js';
import { note } from './widgets.js';

let chosen = null;

function button(key, label, classes, ...content) {
  const role = { role: 'button', tabindex: '0', 'aria-label': label, 'aria-pressed': String(chosen === key) };
  return draw('g', { class: classes, 'data-key': key, ...role }, ...content);
}

function draw_link(link, [x1, y1], [x2, y2]) {
  return button(
    link.key,
    `${link.a.name} and ${link.b.name}: ${link_words[link.status]}`,
    `link ${link.status} ${link_tone(link)}`,
    ['seen', 'hit'].map(type => draw('line', { x1, y1, x2, y2, class: type })),
  );
}

function draw_node(node, [x, y], shows_host) {
  const name = short_name(node.name);
  const leads = node.name === state.report.election?.leader;
  const label = [node.name, kind_words[node.kind], node.self && 'this node', leads && 'leads'];
  return button(
    node.name,
    [...label.filter(Boolean), node.absence?.cause ?? status_words[node.status]].join(', '),
    `${node.kind} ${node.status} ${node_tone(node)} ${node.self ? 'self' : ''}`,
    node.kind === 'companion'
      ? draw('circle', { cx: x, cy: y, r: 14, class: 'shape' })
      : draw('rect', { x: x - 13, y: y - 13, width: 26, height: 26, rx: node.kind === 'vm' ? 4 : 9, class: 'shape' }),
    draw('text', { x, y: y + 29 }, name.length > 18 ? name.slice(0, 17) + '…' : name),
    shows_host && draw('text', { x, y: y + 42, class: 'second' }, host(node.name).slice(0, 20)),
    leads && draw('text', { x, y: y + 5, class: 'star' }, '★'),
  );
}

export function show_graph(cluster) {
  const nodes = cluster.nodes.slice(0, nodes_shown);
  const width = Math.max(300, by('graph').clientWidth);
  const height = Math.round(Math.min(560, Math.max(330, width * 0.62)));
  // The nodes are sorted by name, so a VM is next to its companion.
  const place = i => {
    const angle = (2 * Math.PI * i) / nodes.length - Math.PI / 2;
    return [width / 2 + Math.cos(angle) * (width / 2 - 66), height / 2 - 8 + Math.sin(angle) * (height / 2 - 48)];
  };
  const places = new Map(nodes.map((node, i) => [node, place(i)]));
  const links = cluster.links.filter(link => places.has(link.a) && places.has(link.b));
  const has_several_hosts = new Set(nodes.map(node => host(node.name))).size > 1;
  const label = `${cluster.nodes.length} nodes and the connections between them`;
  const omitted = cluster.nodes.length - nodes.length;
  patch(
    by('graph'),
    draw(
      'svg',
      { viewBox: `0 0 ${width} ${height}`, role: 'group', 'aria-label': label },
      links.map(link => draw_link(link, places.get(link.a), places.get(link.b))),
      nodes.map(node => draw_node(node, places.get(node), has_several_hosts)),
    ),
    omitted > 0 && note(`${omitted} more nodes are in the tables.`),
  );
  show_details(cluster, chosen);
}

export function listen_to_graph(show) {
  const choose = event => {
    const key = event.target.closest('[role=button]')?.dataset.key;
    if (!key) return;
    event.preventDefault();
    chosen = chosen === key ? null : key;
    show();
  };
  by('graph').addEventListener('click', choose);
  by('graph').addEventListener('keydown', event => ['Enter', ' '].includes(event.key) && choose(event));
}
