/* Rates, errors and latencies of all gateways together: in all, and by service, instance and route. */
import { h } from '../lib/dom.js';
import { count, duration, number, percent } from '../lib/format.js';
import { t } from '../lib/i18n.js';
import { badge, card, empty, link, notice, show, stat, tabs } from '../lib/parts.js';
import { plot, spark } from '../lib/plot.js';
import { table } from '../lib/table.js';
import { pointsOf, recent, watchTraffic } from '../lib/traffic.js';
import { breakerBadge, breakerButton, breakersCard, orderFinder } from './gateway_breakers.js';

const OTHER = '(other)'; /* what a node counts when it has too many of a kind */
const EARLIER = {
  rates: 'sum by (class) (rate(flotilla_gateway_answers_total[1m]))',
  times: 'histogram_quantile(0.99, sum by (le) (rate(flotilla_gateway_duration_us_bucket[1m]))) / 1000',
};

const ratesOf = rows => [{ name: t`requests`, points: pointsOf(rows, 'requests') }, { name: t`errors`, tone: 'bad', points: pointsOf(rows, 'errors') }];

/* For a table whose rows have `now` of lib/traffic.js; rowsOf(row): the rows of traffic that it stands for. */
export function trafficColumns(span, rowsOf) {
  const errors = ({ now }) => (now.errors > 0 ? badge('bad', `${number(now.errors)} · ${percent(now.errors / now.requests)}`) : number(now.errors));
  const small = row => ratesOf(rowsOf(row)).filter(one => !one.tone || one.points.some(([, value]) => value > 0));
  return [
    { name: 'Trend', wide: true, cell: row => spark(small(row), span) },
    { name: 'Req/s', numeric: true, cell: row => number(row.now.requests), sort: row => row.now.requests || 0 },
    { name: 'Errors/s', numeric: true, cell: errors, sort: row => row.now.errors || 0 },
    { name: 'p50', numeric: true, wide: true, cell: row => duration(row.now.p50), sort: row => row.now.p50 || 0 },
    { name: 'p99', numeric: true, cell: row => duration(row.now.p99), sort: row => row.now.p99 || 0 },
  ];
}

export const missingNodes = ({ missing }) => missing.length > 0 && notice('warn', t`No response from ${missing.join(', ')}. These figures include only the nodes that responded.`);

function totals(data) {
  const now = data.hasRates ? recent(data.all) : {};
  const errors = now.errors > 0 ? { note: t`${percent(now.errors / now.requests)} of requests`, tone: 'bad' } : { note: t`5xx responses` };
  return h('.stats',
    stat(t`Requests per second`, number(now.requests), { note: t`in the last 10 s` }),
    stat(t`Errors per second`, number(now.errors), errors),
    stat(t`Latency (p99)`, duration(now.p99), { note: t`median ${duration(now.p50)}` }),
    stat(t`Gateways`, t`${data.nodes} of ${data.nodes + data.missing.length}`, data.missing.length > 0 ? { note: t`some not responding`, tone: 'warn' } : { note: t`all reporting` }));
}

function nameOf({ service, instance, route }) {
  if ((route ?? service) === OTHER) return t`all others`;
  if (route !== undefined) return link(route, 'gateway', '', { tab: 'routes', q: route });
  return [link(service, 'services', service), ' ', instance && h('span.muted', instance)];
}

function rowsTable(page, data, orderOf) {
  const by = ['instances', 'routes'].includes(page.query('by')) ? page.query('by') : 'services';
  const text = row => row.route ?? `${row.service} ${row.instance ?? ''}`;
  const hasBreaker = by !== 'routes';
  return table(page, {
    label: by, rows: data[by], key: row => row.key, filter: text, order: 'name',
    tools: tabs(page, 'by', { '': t`Services`, instances: t`Instances`, routes: t`Routes` }),
    empty: empty(t`No traffic yet. To send requests to a service, add a route:`, ['route', 'add', '--service', 'NAME']),
    columns: [
      { name: 'Name', cell: nameOf, sort: text },
      ...trafficColumns(data.span, row => [row]),
      hasBreaker && { name: 'In flight', numeric: true, wide: true, cell: row => count(row.inFlight), sort: row => row.inFlight },
      hasBreaker && { name: 'Breaker', wide: true, cell: row => breakerBadge(row.breaker, orderOf(row)?.order), sort: row => row.breaker },
      hasBreaker && { name: 'Actions', unnamed: true, wide: true, class: 'actions', cell: row => row.service !== OTHER && breakerButton(row, orderOf(row)) },
    ],
  });
}

export default function (page, isShown) {
  const traffic = watchTraffic(page, isShown);
  const breakers = page.watch(() => isShown() && '/v1/flotilla/breakers', { topics: ['breakers'], every: 2000 });
  const [rates, times] = [plot(), plot()];
  const earlier = query => link(t`View history`, 'logs', '', { query });
  return () => [
    show(traffic, data => [
      missingNodes(data),
      totals(data),
      h('.columns',
        card({ title: t`Requests per second`, actions: earlier(EARLIER.rates) }, rates({ label: t`requests per second`, series: ratesOf(data.all), ...data.span })),
        card({ title: t`Latency`, actions: earlier(EARLIER.times) },
          times({ label: t`latency`, series: ['p50', 'p99'].map(name => ({ name, points: pointsOf(data.all, name) })), format: duration, ...data.span }))),
    ]),
    breakersCard(page, breakers),
    traffic.data && card(null, rowsTable(page, traffic.data, orderFinder(breakers.data?.orders))),
  ];
}
