/* The dependency graph of the cluster: services, streams, databases and the gateway (ADR 0086).
 *
 * A graph is { nodes, edges, warnings, hasTraffic }.
 * nodes: a Map from an ID to { id, name, kind, project, into, out }, where `into` and `out` are edges. The ID of a service is its name,
 *   and the ID of a stream is "queue:NAME". The kinds are service, job, database, external, stream, gateway and clients.
 * edges: { from, to, kind, call }. The kinds are call, publish, consume, lookup, route and need. `call` is the edge of the service map API.
 *   `from` depends on `to`, except that a consume edge follows the messages from the stream to the service. */
import { get } from './api.js';
import { queryInstant } from './metrics.js';
import { rangeQuery } from './range.js';
import { callerOf, CALLERS, TIMEOUT_MS } from './traces.js';

export const streamId = name => `queue:${name}`;

const RECENT = { since: '5m', span: 300_000, until: 0 };
/* The field of a response that has a source's list, unless the source has the same name. */
const LISTS = { deployed: 'services', registered: 'services', calls: 'edges' };
/* OpenTelemetry's names of database systems, each with a pattern for other names and for images. */
const DATABASES = Object.entries({
  postgresql: 'postgres|postgis|timescaledb(-ha)?|pgvector', mysql: 'mariadb|percona', redis: 'valkey|keydb|redis-stack', mongodb: 'mongo',
  elasticsearch: 'opensearch', mssql: 'microsoft.sql_server', oracle: 'oracle.db', cassandra: 'scylla', dynamodb: 'aws.dynamodb', h2: 'h2database',
  other_sql: 'sqlite|clickhouse(-server)?|memcached|couchdb|cockroach(db)?|influxdb|neo4j',
}).map(([system, others]) => [system, new RegExp(`(^|/)(${system}|${others})([:@][^/]*)?$`)]);

const systemOf = text => DATABASES.find(([, pattern]) => pattern.test(text ?? ''))?.[0];

class Graph {
  nodes = new Map();
  edges = [];
  #byKey = new Map();

  /* The registry ignores the case of a service's name. */
  find(id) {
    return this.nodes.get(id) ?? (id.includes(':') ? undefined : this.#byKey.get(id.toLowerCase()));
  }

  node(id, details) {
    const node = this.find(id) ?? { id, name: id, kind: 'service', project: '', into: [], out: [], ...details };
    this.nodes.set(node.id, node);
    this.#byKey.set(id.toLowerCase(), node);
    return node;
  }

  stream(name) {
    return this.node(streamId(name), { name, kind: 'stream' });
  }

  /* The first edge between two nodes stays, so callers add what was measured before what was declared. */
  link(from, to, kind, call) {
    const known = from.out.find(edge => edge.to === to);
    if (from === to) from.callToItself ??= call;
    if (from === to || (known && !call)) return;
    const edge = { from, to, kind, call };
    for (const list of [this.edges, from.out, to.into]) list.push(edge);
  }
}

/* The entries of a service's `needs`, and the services of its project that its variables name as hosts. */
function declaredBy(graph, { deployment: { needs = [], env_hosts: hosts = [], project } = {} }) {
  const isHost = ({ deployment }) => deployment && deployment.project === project && hosts.includes(deployment.short_name);
  return hosts.length === 0 ? needs : [...new Set([...needs, ...[...graph.nodes.values()].filter(isHost).map(node => node.id)])];
}

/* Spans name a database by its system. If the caller declares one deployed database of that system, that is the one. */
function inferredServer(graph, client, name) {
  const system = systemOf(name);
  const declared = declaredBy(graph, client).map(id => graph.find(id)).filter(node => system && system !== 'other_sql' && node?.system === system);
  return declared.length === 1 ? declared[0] : graph.node(name, { kind: system ? 'database' : 'external' });
}

function addCalls(graph, calls) {
  const clientOf = call => graph.node(callerOf(call).id, callerOf(call));
  for (const call of calls) clientOf(call);
  for (const call of calls.filter(one => !one.inferred)) graph.link(clientOf(call), graph.node(call.server), 'call', call);
  for (const call of calls.filter(one => one.inferred)) graph.link(clientOf(call), inferredServer(graph, clientOf(call), call.server), 'call', call);
}

function addUses(graph, uses) {
  for (const { client, relation, target } of uses.filter(use => use.client && use.target)) {
    const node = () => graph.node(client, client === '(other)' ? CALLERS.get(client) : { kind: 'external' });
    if (relation === 'publish') graph.link(node(), graph.stream(target), relation);
    else if (relation === 'consume') graph.link(graph.stream(target), node(), relation);
    else if (graph.find(target)) graph.link(node(), graph.find(target), 'lookup');
  }
}

function addNeeds(graph, node) {
  for (const need of declaredBy(graph, node)) {
    const stream = need.startsWith('queue:') && graph.stream(need.slice('queue:'.length));
    if (stream && !stream.out.some(edge => edge.to === node)) graph.link(node, stream, 'need');
    if (!need.includes(':')) graph.link(node, graph.node(need), 'need');
  }
}

/* Builds a graph from lists of the API, all of which are optional. uses: the labels of the metric flotilla_dependency_info. */
export function graphOf({ deployed = [], registered = [], streams = [], routes = [], calls = [], uses = [] }) {
  const graph = new Graph();
  for (const deployment of deployed) {
    const system = deployment.kind !== 'job' && systemOf(deployment.release?.image);
    graph.node(deployment.name, { deployment, system, kind: system ? 'database' : deployment.kind, project: deployment.project ?? '' });
  }
  for (const registration of registered) graph.node(registration.name).registration = registration;
  for (const stream of streams.filter(one => !one.dead_of)) graph.stream(stream.name).stream = stream;
  addCalls(graph, calls);
  addUses(graph, uses);
  const gateway = CALLERS.get('user');
  for (const name of routes.flatMap(route => Object.keys(route.to ?? {}))) graph.link(graph.node(gateway.id, gateway), graph.node(name), 'route');
  for (const { name } of deployed) addNeeds(graph, graph.node(name));
  return graph;
}

/* The nodes that `node` depends on directly. */
export const dependenciesOfNode = node =>
  [...node.out.filter(edge => edge.kind !== 'consume').map(edge => edge.to), ...node.into.filter(edge => edge.kind === 'consume').map(edge => edge.from)];

/* Returns the IDs of everything that a service depends on, directly or not, without its own. `graph` may be undefined. */
export function dependenciesOf(graph, service) {
  const found = new Set([graph?.nodes.get(service)].filter(Boolean));
  for (const node of found) for (const next of dependenciesOfNode(node)) found.add(next);
  return new Set([...found].map(node => node.id).filter(id => id !== service));
}

async function readUses({ span, usesSpan = span, until }, { signal }) {
  const query = `group by (client, relation, target) (last_over_time(flotilla_dependency_info[${usesSpan}ms]))`;
  const { data, warnings = [] } = await queryInstant(query, until, { signal });
  return { uses: data.result.map(series => series.metric), warnings };
}

export const isDenied = ({ error }) => [401, 403].includes(error?.status);

function warningsOf(sources) {
  const failures = Object.values(sources).filter(source => source.error && !isDenied(source)).map(source => source.error.message);
  return [...new Set([...failures, ...Object.values(sources).flatMap(source => source.data?.warnings ?? [])])];
}

/* Returns { graph, isLoading, sources }. `graph` has what has been read so far, and is the same object until a source changes.
 * Without the permission to read logs, it has only the declared edges and `hasTraffic` is false.
 * range() returns the time range of the traffic, or false to read no traffic. Its optional `service` limits the calls, and its optional
 * `usesSpan` is a longer span for the clients of streams and of the registry. With `brief`, calls have no latency and cost less.
 * `more` has further sources for the lists registered, streams and routes. */
export function watchTopology(page, range = () => RECENT, more = {}) {
  const readCalls = ({ service, brief, ...one }, { signal }) =>
    get('/v1/flotilla/service-map', { query: { ...rangeQuery(one), service, brief }, signal, timeout: TIMEOUT_MS });
  const every = () => Math.max(10_000, (range()?.span ?? 0) / 60);
  const sources = {
    deployed: page.watch('/v1/fleet/services?stale', { topics: ['fleet'] }),
    calls: page.watch(range, { read: readCalls, every }),
    uses: page.watch(range, { read: readUses, every }),
    ...more,
  };
  let built = { inputs: [] };
  const build = () => {
    const graph = graphOf(Object.fromEntries(Object.entries(sources).map(([name, { data }]) => [name, data?.[LISTS[name] ?? name]])));
    return Object.assign(graph, { warnings: warningsOf(sources), hasTraffic: sources.calls.data !== undefined });
  };
  return {
    sources,
    get isLoading() {
      return Object.values(sources).some(source => source.data === undefined && !source.error);
    },
    get graph() {
      const inputs = Object.values(sources).flatMap(source => [source.data, source.error]);
      if (inputs.some((input, i) => input !== built.inputs[i])) built = { inputs, graph: build() };
      return built.graph;
    },
  };
}
