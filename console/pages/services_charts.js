/* Charts of one service from the stored metrics, with a marker for each release. */
import { get } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { bytes, duration, millis, number } from '../lib/format.js';
import { t } from '../lib/i18n.js';
import { QUERY_MS } from '../lib/lines.js';
import { card, notice, show } from '../lib/parts.js';
import { plot } from '../lib/plot.js';

const SCRAPE_S = 15; /* the default of --scrape-every */
const POINTS = 240;
const RANGES = {
  '15m': [900, t`Last 15 minutes`], '1h': [3600, t`Last hour`], '6h': [21_600, t`Last 6 hours`],
  '24h': [86_400, t`Last 24 hours`], '7d': [604_800, t`Last 7 days`], '30d': [2_592_000, t`Last 30 days`],
};

const ofRelease = ({ release }) => t`release ${release}`;
const rate = (metric, labels, window) => `rate(${metric}{${labels}}[${window}])`;
const quantile = share => (labels, window) =>
  `histogram_quantile(${share}, sum by (le) (${rate('flotilla_gateway_service_duration_us_bucket', labels, window)})) / 1000`;

/* A line is { name(labels of a series), tone, query(label matchers, window) }. */
const CHARTS = [
  { title: t`Requests per second`, format: number, lines: [
    { name: () => t`requests`, query: (labels, window) => `sum(${rate('flotilla_gateway_service_requests_total', labels, window)})` },
    { name: () => t`errors`, tone: 'bad', query: (labels, window) => `sum(${rate('flotilla_gateway_service_requests_total', `${labels},class="5xx"`, window)})` },
    { name: () => t`failed attempts`, tone: 'warn',
      query: (labels, window) => `sum(${rate('flotilla_gateway_instance_attempts_total', `${labels},result=~"failed|unreached"`, window)})` }] },
  { title: t`Latency`, format: duration, lines: [{ name: () => 'p50', query: quantile(0.5) }, { name: () => 'p99', query: quantile(0.99) }] },
  { title: t`CPU cores`, format: number, lines: [
    { name: ofRelease, query: (labels, window) => `sum by (release) (${rate('flotilla_instance_cpu_seconds_total', labels, window)})` }] },
  { title: t`Memory`, format: bytes, lines: [{ name: ofRelease, query: labels => `sum by (release) (flotilla_instance_memory_bytes{${labels}})` }] },
];

export const rangeOf = page => (Object.hasOwn(RANGES, page.query('since')) ? page.query('since') : '15m');

/* A long range is expensive to read and changes slowly, so it is reloaded less often. */
export const reloadMsOf = page => Math.max(5000, RANGES[rangeOf(page)][0] * 1000 / POINTS);

export const rangeSelect = page => h('select', { 'aria-label': t`Time range`, value: rangeOf(page), onchange: event => page.setQuery({ since: event.target.value }) },
  Object.entries(RANGES).map(([value, [, label]]) => h('option', { value }, label)));

/* Returns { start, end, gap } in ms, `warnings`, and the series of each chart. A chart lists its newest releases first. */
async function readCharts({ service, range }, { signal }) {
  const [seconds] = RANGES[range];
  const step = Math.max(SCRAPE_S, Math.ceil(seconds / POINTS));
  const end = Math.ceil(Date.now() / 1000);
  const warnings = new Set();
  const readLine = async ({ name, tone, query }) => {
    const text = query(`job="flotilla",service=${JSON.stringify(service)}`, `${Math.max(4 * SCRAPE_S, step + SCRAPE_S)}s`);
    const answer = await get('/prometheus/api/v1/query_range', { query: { query: text, start: end - seconds, end, step }, signal, timeout: QUERY_MS });
    for (const warning of answer.warnings ?? []) warnings.add(warning);
    return answer.data.result.toSorted((a, b) => b.metric.release - a.metric.release)
      .map(({ metric, values }) => ({ name: name(metric), tone, points: values.map(([time, value]) => [time * 1000, Number(value)]) }));
  };
  const series = [];
  for (const { lines } of CHARTS) series.push((await Promise.all(lines.map(readLine))).flat());
  return { series, warnings: [...warnings], start: (end - seconds) * 1000, end: end * 1000, gap: step * 1500 };
}

/* Returns the view, which takes the service's releases. */
export function chartsView(page, isShown) {
  const source = page.watch(() => isShown() && { service: page.name, range: rangeOf(page) }, { every: () => Math.max(SCRAPE_S * 1000, reloadMsOf(page)), keep: true, read: readCharts });
  const plots = CHARTS.map(plot);
  return releases => show(source, ({ series, warnings, ...span }) => {
    const markers = releases.map(release => ({ time: millis(release.made), label: `#${release.number}` }));
    const chart = ({ title, format }, i) => series[i].length > 0
      && card(title, plots[i]({ label: title, series: series[i], format, markers, low: true, ...span }));
    return [
      warnings.length > 0 && notice('warn', warnings.join(' ')),
      series.flat().length > 0 ? h('.columns', CHARTS.map(chart))
        : h('p.muted', t`No metrics in this time range. Charts appear about 30 seconds after the first request through the gateway.`),
    ];
  });
}
