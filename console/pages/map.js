/* The service map: a graph of the calls between services, and the same calls as a table. */
import { h, styles } from '../lib/dom.js';
import { duration, flag, number, percent, words } from '../lib/format.js';
import { t } from '../lib/i18n.js';
import { card, command, heading, href, link, notice, show } from '../lib/parts.js';
import { edgeTable, errorShare, isService, rangeSelect, warningsOf, watchCalls } from '../lib/traces.js';

await styles('pages/map.css');

const EDGES_MAX = 80;
const [BOX_WIDTH, BOX_HEIGHT, COLUMN_GAP, ROW_GAP, MARGIN] = [132, 44, 150, 32, 12];
const NAME_MAX = 16;
const FAILING_SHARE = 0.01;

/* Returns the nodes in columns. A node is right of all its callers, except for calls that close a cycle. A call that skips
 * columns gets a waypoint in each of them, so that its line passes between the boxes. */
function layOut(edges) {
  const nodes = new Map(edges.flatMap(edge => [edge.client, edge.server]).map(name => [name, { name, column: 0, sources: [] }]));
  const order = new Set(); /* callees before callers */
  const seen = new Set();
  const visit = name => {
    if (seen.has(name)) return;
    seen.add(name);
    for (const edge of edges) if (edge.client === name) visit(edge.server);
    order.add(name);
  };
  [...[...nodes.keys()].filter(name => !edges.some(edge => edge.server === name)), ...nodes.keys()].forEach(visit);
  const later = new Set(order);
  for (const name of [...order].reverse()) {
    later.delete(name);
    for (const { server } of edges.filter(edge => edge.client === name && later.has(edge.server))) {
      nodes.get(server).column = Math.max(nodes.get(server).column, nodes.get(name).column + 1);
    }
  }
  const places = [...nodes.values()];
  const routes = edges.map(edge => {
    const [from, to] = [nodes.get(edge.client), nodes.get(edge.server)];
    const points = [from];
    for (let column = from.column + 1; column < to.column; column++) points.push({ column, sources: [points.at(-1)] });
    places.push(...points.slice(1));
    if (from.column < to.column) to.sources.push(points.at(-1));
    return { edge, points: [...points, to] };
  });
  const columns = Array.from({ length: Math.max(...places.map(place => place.column)) + 1 }, (_, i) => places.filter(place => place.column === i));
  const height = Math.max(...columns.map(column => column.length)) * (BOX_HEIGHT + ROW_GAP) + ROW_GAP;
  const level = ({ sources }) => sources.reduce((sum, source) => sum + source.y, 0) / (sources.length || 1);
  for (const column of columns) {
    column.sort((a, b) => level(a) - level(b)).forEach((place, i) =>
      Object.assign(place, { x: MARGIN + place.column * (BOX_WIDTH + COLUMN_GAP), y: height / 2 + (i - (column.length - 1) / 2) * (BOX_HEIGHT + ROW_GAP) }));
  }
  return { nodes: [...nodes.values()], routes, height, width: columns.length * (BOX_WIDTH + COLUMN_GAP) - COLUMN_GAP + 2 * MARGIN };
}

/* Returns an SVG path, and the place of its label. A call back to an earlier column runs below the boxes. */
function curveOf(points) {
  const [from, to] = [points[0], points.at(-1)];
  if (to.column <= from.column) {
    const [x1, x2] = [from.x + BOX_WIDTH / 2 + 20, to.x + BOX_WIDTH / 2 - 20];
    const low = Math.max(from.y, to.y) + BOX_HEIGHT / 2 + ROW_GAP - 4;
    return { d: `M${x1} ${from.y + BOX_HEIGHT / 2}C${x1} ${low} ${x2} ${low} ${x2} ${to.y + BOX_HEIGHT / 2}`, x: (x1 + x2) / 2, y: low + 6 };
  }
  const steps = points.slice(1).map((point, i) => {
    const middle = point.x - COLUMN_GAP / 2;
    return `C${middle} ${points[i].y} ${middle} ${point.y} ${point.x} ${point.y}${point === to ? '' : `h${BOX_WIDTH}`}`;
  });
  const d = `M${from.x + BOX_WIDTH} ${from.y}${steps.join('')}`;
  return points.length > 2 ? { d, x: points[1].x + BOX_WIDTH / 2, y: points[1].y - 6 } : { d, x: to.x - COLUMN_GAP / 2, y: (from.y + to.y) / 2 - 6 };
}

function graph(edges) {
  const { nodes, routes, width, height } = layOut(edges);
  const curves = routes.map(({ edge, points }) => ({ edge, ...curveOf(points), failing: errorShare(edge) >= FAILING_SHARE && 'failing' }));
  const box = ({ name, x, y }) => {
    const incoming = edges.filter(edge => edge.server === name);
    const sum = key => incoming.reduce((total, edge) => total + edge[key], 0);
    const share = sum('errors') / sum('requests');
    const letters = [...name];
    return h(isService(name) ? 'a.node' : 'g.node', { key: name, href: isService(name) && href('services', name), class: share >= FAILING_SHARE && 'failing' },
      h('title', name), h('rect', { x, y: y - BOX_HEIGHT / 2, width: BOX_WIDTH, height: BOX_HEIGHT, rx: 8 }),
      h('text.name', { x: x + BOX_WIDTH / 2, y: y + (incoming.length > 0 ? -3 : 4) }, letters.length > NAME_MAX ? `${letters.slice(0, NAME_MAX - 1).join('')}…` : name),
      incoming.length > 0 && h('text', { x: x + BOX_WIDTH / 2, y: y + 13 }, share > 0 ? t`${percent(share)} errors` : `${number(sum('rate'))}/s`));
  };
  const arrow = id => h('marker', { id, viewBox: '0 0 8 8', refX: 8, refY: 4, markerWidth: 9, markerHeight: 9, markerUnits: 'userSpaceOnUse', orient: 'auto' }, h('path', { d: 'M0 0L8 4L0 8z' }));
  return h('.scroll', { tabindex: 0, role: 'group', 'aria-label': t`Service graph` },
    h('svg.service-map', { viewBox: `0 0 ${width} ${height}`, style: { 'max-width': `${width}px`, 'min-width': `${width * 0.7}px` } },
      h('defs', arrow('call-end'), arrow('failing-end')),
      curves.map(({ edge, d, failing }) => h('path.call', { d, class: `${edge.source} ${failing || ''}`, 'marker-end': `url(#${failing || 'call'}-end)` })),
      curves.map(({ edge, x, y, failing }) => h('text.figures', { x, y, class: failing },
        [`${number(edge.rate)}/s`, edge.p95_us > 0 && duration(edge.p95_us / 1000), edge.errors > 0 && percent(errorShare(edge))].filter(Boolean).join(' · '))),
      nodes.map(box)));
}

export default function (page) {
  const since = () => page.query('since') || '5m';
  const source = watchCalls(page, () => ({ service: page.query('service'), since: since() }));
  const calls = data => [
    warningsOf(data),
    data.edges.length > EDGES_MAX && notice('idle', t`The graph shows the ${EDGES_MAX} busiest calls. Select a service in the table to see all of its calls.`),
    data.edges.length > 0 && card(null,
      graph(data.edges.length > EDGES_MAX ? data.edges.toSorted((a, b) => b.rate - a.rate).slice(0, EDGES_MAX) : data.edges),
      h('p.muted.small', t`Each arrow shows requests per second, p95 latency and the share of errors. Solid arrows are counted by the gateway, and dashed arrows come from sampled traces.`)),
    card(t`Calls`, edgeTable(page, data.edges, since())),
  ];
  return () => {
    const service = page.query('service');
    return [
      heading(service ? t`Calls of ${service}` : t`Service map`, {
        up: service ? [link(t`Service map`, 'map', '', { since: page.query('since') })] : [],
        actions: rangeSelect(since(), event => page.setQuery({ since: event.target.value })),
      }),
      show(source, calls),
      command(words(['map', ...flag('since', page.query('since'))], ...[service].filter(Boolean))),
    ];
  };
}
