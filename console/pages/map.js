/* The service map: all services, streams and databases as a graph, and the same facts as tables (ADR 0086). */
import { get } from '../lib/api.js';
import { h, styles } from '../lib/dom.js';
import { count, duration, flag, number, percent, plural, words } from '../lib/format.js';
import { healthBadge, watchHealth } from '../lib/health.js';
import { t } from '../lib/i18n.js';
import { badge, card, command, empty, heading, href, link, notice } from '../lib/parts.js';
import { rangeOf, rangePicker, rangeQuery } from '../lib/range.js';
import { table } from '../lib/table.js';
import { dependenciesOfNode, isDenied, watchTopology } from '../lib/topology.js';
import { edgeTable, errorShare, warningsOf } from '../lib/traces.js';
import { mapCanvas } from './map_canvas.js';
import { reach } from './map_layout.js';
import { findFaults, groupedByProject, totalOf, trimmed, viewAround, viewOfFaults, viewOfNode, wholeView } from './map_model.js';

await styles('pages/map.css');

const USUAL_RANGE = '5m';
const WINDOW_MAX = { since: '1h', span: 3_600_000 }; /* of a longer range, the map reads the end */
const USES_SPAN_MAX = 86_400_000; /* for the clients of streams, so that a nightly job appears */
const NODES_MAX = 100; /* drawn unless the user wants all */
const CALLS_MAX = 2048; /* in one response of the server */
const LIST_MAX = 2000;
const WAIT_MS = 600; /* for all sources, so that the map does not rearrange itself while it loads */
const KINDS = {
  service: t`Service`, job: t`Job`, database: t`Database`, external: t`External`, stream: t`Stream`, gateway: t`Entry point`, clients: t`Clients`,
};
const FAULTS = { origin: t`errors begin here`, affected: t`passes errors on` };

/* Reads the pages of a list. next(response, rows) returns the query of the following page, or null. */
const readList = (field, next) => async (url, { signal }) => {
  const rows = [];
  for (let query = {}; query;) {
    if (rows.length >= LIST_MAX) return { [field]: rows, warnings: [t`The map reads only the first ${count(LIST_MAX)} services and streams.`] };
    const response = await get(url, { query, signal });
    rows.push(...response[field]);
    query = response[field].length > 0 && next(response, rows);
  }
  return { [field]: rows };
};

const watchLists = page => ({
  registered: page.watch('/v1/flotilla/summary?limit=500', {
    topics: ['services'], read: readList('services', ({ matching }, rows) => rows.length < matching && { offset: rows.length }),
  }),
  streams: page.watch('/v1/flotilla/queues', { topics: ['queues'], every: 10_000, read: readList('streams', ({ next }) => next && { from: next }) }),
  routes: page.watch('/v1/flotilla/routes?stale', { topics: ['routes'] }),
});

/* The second line of a box: a fault, or else the traffic, or else the state. */
function noteOf(node, health, fault) {
  const total = totalOf(node.kind === 'gateway' ? node.out : node.into);
  if (fault === 'origin') return FAULTS.origin;
  if (total?.errors > 0 && (fault || health?.tone !== 'warn')) return t`${percent(errorShare(total))} errors`;
  if (health && (fault || ['warn', 'busy'].includes(health.tone))) return health.label;
  if (total) return `${number(total.rate)}/s`;
  if (node.stream?.known) return node.stream.consumers > 0 ? t`${count(node.stream.waiting)} pending` : t`no consumers`;
  return health?.label ?? KINDS[node.kind];
}

function describeProject({ name, members }, { faults, healthOf, hrefOf }) {
  const fault = Object.keys(FAULTS).find(kind => members.some(node => faults.get(node) === kind));
  const worst = members.map(healthOf).filter(Boolean).sort((a, b) => a.rank - b.rank)[0];
  const note = FAULTS[fault] ?? (worst?.tone === 'warn' ? worst.label : plural(members.filter(node => node.project).length, 'service'));
  return { href: hrefOf({ project: name }), title: members.map(node => node.name).join(', '), fault, tone: fault ? 'bad' : worst?.tone, note };
}

function describe(node, facts) {
  if (node.members) return describeProject(node, facts);
  const [health, fault] = [facts.healthOf(node), facts.faults.get(node)];
  const title = [node.name, KINDS[node.kind], node.project, health?.label, FAULTS[fault]].filter(Boolean).join(' · ');
  const tone = fault ? 'bad' : health?.tone;
  return { href: facts.hrefOf({ service: node.id }), title, fault, tone, note: noteOf(node, health, fault), isCurrent: node === facts.selected };
}

const linksTo = (nodes, { hrefOf }, most) => [
  nodes.slice(0, most).map((node, i) => [i > 0 && ', ', h('a', { href: hrefOf({ service: node.id }) }, node.name)]),
  nodes.length > most && [' ', t`and ${count(nodes.length - most)} more`],
];

function nodeTable(page, nodes, facts) {
  const users = node => [...node.into.filter(edge => edge.kind !== 'consume').map(edge => edge.from), ...node.kind === 'stream' ? node.out.map(edge => edge.to) : []];
  const list = of => node => (of(node).length > 0 ? linksTo([...new Set(of(node))], facts, node === facts.selected ? Infinity : 6) : '–');
  const state = node => {
    const [health, fault] = [facts.healthOf(node), facts.faults.get(node)];
    return health || fault ? h('.row', health && healthBadge(health), fault && badge(fault === 'origin' ? 'bad' : 'warn', FAULTS[fault])) : '–';
  };
  const urgency = node => (node === facts.selected ? -1 : { origin: 0, affected: 1 }[facts.faults.get(node)] ?? 2 + (facts.healthOf(node)?.rank ?? 9));
  return table(page, {
    id: 'nodes', label: 'dependencies', rows: nodes, key: node => node.id, order: 'state', size: 20,
    filter: nodes.length > 20 && (node => `${node.name} ${node.project} ${KINDS[node.kind]}`),
    columns: [
      { name: 'Name', cell: node => linksTo([node], facts, 1), sort: node => node.name },
      { name: 'Type', wide: true, cell: node => KINDS[node.kind], sort: node => node.kind },
      { name: 'State', cell: state, sort: urgency },
      { name: 'Depends on', cell: list(dependenciesOfNode) },
      { name: 'Used by', cell: list(users) },
    ],
  });
}

/* The part of the graph that the URL selects. */
function chosenView(page, graph, { selected, faults }) {
  if (page.query('service')) return selected ? viewOfNode(graph, selected) : { nodes: [], edges: [] };
  if (page.query('project')) return viewAround(graph, [...graph.nodes.values()].filter(node => node.project === page.query('project')));
  return page.query('errors') ? viewOfFaults(graph, faults) : wholeView(graph);
}

function tools(page, graph, { isWhole, isGrouped, hrefOf }) {
  const nodes = [...graph.nodes.values()].sort((a, b) => a.name.localeCompare(b.name));
  const projects = [...new Set(nodes.map(node => node.project).filter(Boolean))].sort();
  const select = (name, label, all, options) => h('select', {
    'aria-label': label, value: page.query(name), onchange: ({ target }) => page.go(hrefOf({ [name]: target.value })),
  }, h('option', { value: '' }, all), options.map(([value, text]) => h('option', { key: value, value }, text)));
  const toggle = (label, checked, hrefFor) =>
    h('label.field', h('span', label), h('input', { type: 'checkbox', checked, onchange: ({ target }) => page.go(hrefFor(target.checked)) }));
  return h('.tools.flush.map-tools',
    select('service', t`Focus on`, t`All services`, nodes.map(node => [node.id, node.name])),
    projects.length > 0 && select('project', t`Project`, t`All projects`, projects.map(name => [name, name])),
    toggle(t`Only errors`, page.query('errors') !== '', isOn => hrefOf({ errors: isOn ? 'true' : '' })),
    isWhole && projects.length > 0 && toggle(t`Group by project`, isGrouped, isOn => page.hrefWith({ group: isOn ? 'project' : 'none' })));
}

function graphCard(page, graph, view, facts, draw) {
  const isWhole = !['service', 'project', 'errors'].some(name => page.query(name));
  const isGrouped = isWhole && (page.query('group') ? page.query('group') === 'project' : view.nodes.length > NODES_MAX);
  const wanted = isGrouped ? groupedByProject(view) : view;
  const drawn = page.query('all') || wanted.nodes.length <= NODES_MAX ? wanted : trimmed(wanted, facts.faults, NODES_MAX * 0.6);
  const noErrors = graph.hasTraffic ? t`No errors were found in this time range.` : t`Errors are unknown, because the traffic could not be read.`;
  const nothing = isWhole ? t`No services yet.` : page.query('errors') ? noErrors : t`Nothing on the map has this name.`;
  return card(null, tools(page, graph, { ...facts, isWhole, isGrouped }),
    drawn !== wanted && h('p.muted', t`The graph shows ${count(drawn.nodes.length)} of ${count(wanted.nodes.length)} items: the failing and the most connected.`,
      ' ', h('a', { href: page.hrefWith({ all: 'true' }) }, t`Show all`)),
    drawn.nodes.length === 0 ? !facts.isLoading && empty(nothing)
      : draw(['service', 'project', 'errors', 'group', 'all'].map(name => page.query(name)).join(), drawn, node => describe(node, facts)));
}

/* The origins of errors that the view shows, or that its nodes depend on. */
function originsOf(view, { selected, faults }) {
  const concerned = reach(selected ? [selected] : view.nodes, dependenciesOfNode);
  return [...faults.keys()].filter(node => faults.get(node) === 'origin' && concerned.has(node));
}

function notices({ graph, sources, isLoading }, view, facts) {
  const origins = originsOf(view, facts);
  return [
    warningsOf(graph),
    isLoading && h('p.loading', { 'aria-busy': true }, t`Loading…`),
    isDenied(sources.calls) && notice('idle', t`Your token may not read logs, so the map shows no traffic. It shows routes and declared dependencies.`),
    ['deployed', 'streams', 'routes'].some(name => isDenied(sources[name])) && notice('idle', t`The map leaves out what your token may not read.`),
    origins.length > 0 && notice('bad', t`Errors begin at ${linksTo(origins, facts, 8)}.`),
  ];
}

function selectionLinks({ kind, name, deployment, registration }, range) {
  const button = (label, ...where) => h('a.button', { href: href(...where) }, label);
  if (kind === 'stream') return button(t`View stream`, 'queues', name, range);
  return [
    (deployment || registration) && [button(t`View service`, 'services', name, range), button(t`Logs`, 'logs', '', { service: name, ...range })],
    kind === 'service' && button(t`Traces`, 'traces', '', { service: name, ...range }),
  ];
}

export default function (page) {
  const range = () => rangeOf(page, USUAL_RANGE);
  const trafficRange = () => ({ ...range(), ...range().span > WINDOW_MAX.span && WINDOW_MAX });
  let isTruncated = false;
  const wanted = () => ({ ...trafficRange(), usesSpan: Math.min(range().span, USES_SPAN_MAX), service: isTruncated ? page.query('service') : '' });
  const topology = watchTopology(page, wanted, watchLists(page));
  const health = watchHealth(page, { isShown: () => !range().until });
  const draw = mapCanvas(page);
  let hasWaited = false;
  setTimeout(() => {
    hasWaited = true;
    page.redraw();
  }, WAIT_MS);

  /* Health is that of the present, so a map of the past has none. */
  const healthOf = ({ name, deployment: deployed, registration: registered }) =>
    (!range().until && (deployed || registered) ? health.of(name, { deployed, registered }) : undefined);
  const hrefOf = query => href('map', '', { ...query, since: page.query('since'), until: page.query('until') });

  function content(graph, selected) {
    const facts = { selected, healthOf, hrefOf, isLoading: topology.isLoading, faults: findFaults(graph, node => healthOf(node)?.tone === 'bad') };
    const view = chosenView(page, graph, facts);
    const [edges, nodes] = selected ? [[...selected.into, ...selected.out], [selected]] : [view.edges, view.nodes];
    const calls = [...edges.map(edge => edge.call), ...nodes.map(node => node.callToItself)].filter(Boolean);
    return [
      notices(topology, view, facts),
      graphCard(page, graph, view, facts, draw),
      graph.hasTraffic && card(t`Calls`, edgeTable(page, calls, rangeQuery(trafficRange()))),
      view.nodes.length > 0 && card(t`Dependencies`, nodeTable(page, view.nodes, facts)),
    ];
  }

  return () => {
    const { graph, sources, isLoading } = topology;
    const [service, { since, until }] = [page.query('service'), rangeQuery(trafficRange())];
    const selected = service ? graph.find(service) : undefined;
    isTruncated ||= sources.calls.data?.edges.length >= CALLS_MAX;
    return [
      heading(selected?.name || service || page.query('project') || t`Service map`, {
        up: service || page.query('project') ? [link(t`Service map`, 'map', '', { since: page.query('since'), until })] : [],
        about: range().span > WINDOW_MAX.span && t`The map shows the traffic of the last ${duration(WINDOW_MAX.span)} of this range.`,
        actions: [selected && selectionLinks(selected, rangeQuery(range())), rangePicker(page, USUAL_RANGE)],
      }),
      isLoading && !hasWaited ? h('p.loading', { 'aria-busy': true }, t`Loading…`) : content(graph, selected),
      command(words(['trace', 'map', ...flag('since', since !== USUAL_RANGE && since), ...flag('until', until)], ...selected?.kind === 'service' ? [selected.name] : [])),
    ];
  };
}
