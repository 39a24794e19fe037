/* The Logs page: entries found by a search or a query, the numbers of a metric query, and alerting rules. The URL holds the search. */
import { get, Refusal } from '../lib/api.js';
import { h, styles } from '../lib/dom.js';
import { flag, words } from '../lib/format.js';
import { t } from '../lib/i18n.js';
import { Lines, LOKI, nanos, QUERY_MS } from '../lib/lines.js';
import { queryApi } from '../lib/metrics.js';
import { card, command, heading, link, notice, show } from '../lib/parts.js';
import { boundsOf, rangeOf, rangePicker, rangeQuery, refreshMsOf } from '../lib/range.js';
import { rulesTable } from './alerts_rules.js';
import { watchAlerts } from './alerts_source.js';
import { fieldsView } from './logs_fields.js';
import { histogramView } from './logs_histogram.js';
import { follower, linesView } from './logs_lines.js';
import { isLogQuery, parseFilters, searchQueries, typedQueries } from './logs_query.js';
import { form } from './logs_search.js';
import { evaluate, placeOf, resultView } from './metrics_result.js';

await styles('pages/logs.css');

const FIRST_LINES = 200;
const EXAMPLES = {
  [t`Log entries per second by service`]: 'sum by (service_name) (rate({service_name=~".+"} [1m]))',
  [t`Failed requests`]: '{service_name="flotilla-gateway"} | json | status >= 500',
};

/* The entries of the millisecond `until` are included. Without `until` the end is the node's present, whatever the browser's clock says. */
async function findLines({ queries, whole, range }, signal) {
  const { start, end } = boundsOf({ ...range, until: range.until && range.until + 1 });
  const parameters = { start: nanos(start), end: range.until ? nanos(end) : '', limit: FIRST_LINES };
  const answers = await Promise.all(queries.map(query => get(`${LOKI}/query_range`, { query: { query, ...parameters }, signal, timeout: QUERY_MS })));
  return new Lines(queries, whole, start).take(answers, FIRST_LINES);
}

/* Returns entries or numbers. Links to rules can hold PromQL, so a query that is not LogQL is tried as PromQL.
 * Of two errors, the one that is further into the query belongs to the language that was meant. */
async function find(what, { signal }) {
  const numbers = language => evaluate({ query: what.whole, language, range: what.range }, { signal });
  try {
    return await (isLogQuery(what.whole) ? findLines(what, signal) : numbers('logql'));
  } catch (error) {
    if (!(error instanceof Refusal) || !what.isRaw || !placeOf(error)) throw error;
    return numbers('promql').catch(other => {
      const [ours, theirs] = [placeOf(error), placeOf(other) ?? [Infinity, 0]];
      throw (theirs[0] - ours[0] || theirs[1] - ours[1]) > 0 ? other : error;
    });
  }
}

function readServices(range, { signal }) {
  const { start, end } = boundsOf(range);
  return queryApi(`${LOKI}/label/service_name/values`, { start: nanos(start), end: range.until ? nanos(end) : '' }, signal);
}

function commandOf({ whole, range: { since, until }, isRaw, fields, filters }, found, isLive) {
  if (until) return null; /* the command has no such flag */
  const flags = [...flag('since', since !== '1h' && since), ...(found.language === 'promql' ? ['--promql'] : []), ...(isLive && found.rows ? ['-f'] : [])];
  const needsQuery = isRaw || filters.length > 0 || fields.level || /[^\w-]/.test(fields.trace) || /^query$|\{/.test(fields.service);
  if (needsQuery) return command(words(['logs', 'query', ...flags], found.sent ?? whole));
  return command(words(['logs', ...flags, ...flag('project', fields.project), ...flag('grep', fields.text), ...flag('trace', fields.trace)], ...[fields.service].filter(Boolean)));
}

const tabOf = page => (page.query('tab') === 'rules' ? 'rules' : page.query('tab') === 'query' || page.query('query') ? 'query' : '');

/* deployed: the deployed services, which the selected project is looked up in. */
function searchOf(page, deployed) {
  const members = page.query('project') ? deployed.filter(one => one.project === page.query('project')).map(one => one.name) : null;
  const fields = { ...Object.fromEntries(['project', 'service', 'text', 'level', 'trace'].map(name => [name, page.query(name)])), members };
  const filters = parseFilters(page.query('filters')) ?? [];
  const isRaw = tabOf(page) === 'query';
  return { ...(isRaw ? typedQueries(page.query('query'), filters) : searchQueries(fields, filters)), isRaw, fields, filters, range: rangeOf(page) };
}

function tabLinks(page, { whole }) {
  const to = (label, tab, changes) =>
    h('a', { href: page.hrefWith({ tab, q: '', sort: '', ...changes }), 'aria-current': tabOf(page) === tab ? 'true' : null }, label);
  return h('nav.tabs', { 'aria-label': t`Views` },
    to(t`Search`, '', { query: '' }), to(t`Query`, 'query', whole && { query: whole, filters: '' }), to(t`Alerting rules`, 'rules'));
}

const examples = page => card(t`Example queries`, Object.entries(EXAMPLES).map(([label, query]) =>
  h('p', h('a', { href: page.hrefWith({ query }) }, label), ' ', h('code.muted', query))));

export default function (page) {
  const fleet = page.watch(() => tabOf(page) === '' && '/v1/fleet/services?stale', { topics: ['fleet'] });
  const deployed = () => fleet.data?.services ?? [];
  const search = () => searchOf(page, deployed());
  const found = page.watch(() => tabOf(page) !== 'rules' && search().whole && search(), {
    read: find, every: () => found.data?.series && refreshMsOf(rangeOf(page)),
  });
  const services = page.watch(() => tabOf(page) === '' && rangeOf(page), { read: readServices, keep: true, every: () => 3 * refreshMsOf(rangeOf(page)) });
  const rules = watchAlerts(page, () => tabOf(page) === 'rules');
  const current = () => ({ lines: found.data instanceof Lines ? found.data : null, what: search() });
  const isLive = () => page.query('live') !== '' && !rangeOf(page).until;
  const parts = { histogram: histogramView(page, current, isLive), fields: fieldsView(page, current, isLive) };
  const [entries, follow, numbers] = [linesView(page, isLive), follower(page, isLive), resultView(page)];

  const results = (what, data) => [
    data instanceof Lines ? entries(data, what, parts)
      : numbers(data, data.language === 'promql' && link(t`Open in Metrics`, 'metrics', '', { query: data.query, ...rangeQuery(what.range) })),
    commandOf(what, data, isLive()),
  ];

  return () => {
    const { lines, what } = current();
    const error = found.error?.status === 400 && found.error;
    follow(lines);
    return [
      heading(t`Logs`, { actions: tabOf(page) !== 'rules' && rangePicker(page) }),
      tabLinks(page, what),
      tabOf(page) === 'rules' ? card(null, show(rules, data => rulesTable(page, data))) : [
        card(null, form(page, what, { error, services: services.data?.data ?? [], deployed: deployed(), again: () => found.reload() })),
        !parseFilters(page.query('filters')) && notice('warn', t`The filters in this URL are not valid, so the results are not filtered.`),
        !what.whole && examples(page),
        what.whole && !error && show(found, data => results(what, data)),
      ],
    ];
  };
}
