/* Runs the query of one dashboard panel, and draws the result. */
import { get, Refusal } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { count } from '../lib/format.js';
import { t } from '../lib/i18n.js';
import { LOKI, QUERY_MS } from '../lib/lines.js';
import { empty, show } from '../lib/parts.js';
import { plot, SERIES_MAX } from '../lib/plot.js';
import { table } from '../lib/table.js';
import { isPanel } from './dashboards_store.js';
import { namedPoints, nameOf, seriesOf, stepsOf, valueOf, warnings } from './logs_numbers.js';

const ROOTS = { promql: '/prometheus/api/v1', logql: LOKI };
const REFRESH_MS = 15_000;
const POINTS_MAX = 120;
const INTERVAL_MIN_MS = 60_000; /* a rate needs several samples */
const precise = new Intl.NumberFormat('en', { maximumFractionDigits: 2, maximumSignificantDigits: 3, roundingPriority: 'morePrecision' });

/* A browser opens six connections to a host. Queries take at most three, so that slow ones cannot block the rest of the console. */
const lanes = [Promise.resolve(), Promise.resolve(), Promise.resolve()];

function queued(send) {
  const result = lanes.shift().then(send);
  lanes.push(result.catch(() => {}));
  return result;
}

/* Replaces Grafana's variables for the time range and for the distance between two points. */
export function expanded(query, span) {
  const interval = Math.max(stepsOf(0, span, POINTS_MAX).step, INTERVAL_MIN_MS);
  return query.replace(/\$__(range|interval)\b/g, (_, name) => `${(name === 'range' ? span : interval) / 1000}s`);
}

/* Series that have a single label are named by its value. */
const shortName = metric => (Object.keys(metric).length === 1 ? Object.values(metric)[0] : Object.keys(metric).length === 0 ? t`Value` : nameOf(metric));

/* Returns the API's response with `steps` and `series` for a chart, or else with `rows`. */
export async function evaluate({ query, language, kind, span }, { signal } = {}) {
  const end = Date.now();
  const steps = stepsOf(end - span, end, POINTS_MAX);
  const [endpoint, range] = kind === 'chart' ? ['query_range', steps.query] : ['query', {}];
  const answer = await get(`${ROOTS[language]}/${endpoint}`, { query: { query: expanded(query, span), ...range }, signal, timeout: QUERY_MS });
  const { resultType, result } = answer.data;
  if (resultType !== (kind === 'chart' ? 'matrix' : 'vector') && resultType !== 'scalar') {
    throw new Refusal(400, 'bad_input', t`A panel needs a query that returns one number per series, such as sum(count_over_time(QUERY [5m])).`);
  }
  if (kind === 'chart') return { warnings: answer.warnings, infos: answer.infos, steps, series: seriesOf(answer.data, shortName) };
  const rows = namedPoints(resultType === 'scalar' ? [{ metric: {}, value: result }] : result, shortName).map(({ name, values }) => ({ name, value: valueOf(values[0][1]) }));
  return { warnings: answer.warnings, infos: answer.infos, rows: rows.sort((a, b) => b.value - a.value) };
}

/* Returns the view of the panel at one position. panelOf() and spanOf() return what to show now. */
export function panelView(page, position, panelOf, spanOf) {
  const draw = plot();
  const wanted = () => {
    const panel = panelOf();
    return isPanel(panel) && { query: panel.query, language: panel.language, kind: panel.kind, span: spanOf() };
  };
  const source = page.watch(wanted, { every: REFRESH_MS, read: (what, options) => queued(() => evaluate(what, options)) });

  function body({ title, kind, unit }, { series, steps, rows }) {
    const total = (series ?? rows).length;
    const format = value => (Number.isFinite(value) ? [precise.format(value), unit].filter(Boolean).join(' ') : '–');
    const rest = total > SERIES_MAX && h('p.muted.small', t`Showing the ${SERIES_MAX} highest of ${count(total)} series.`);
    if (total === 0) return empty(t`No data in this time range.`);
    if (series) return [draw({ label: title, series: series.slice(0, SERIES_MAX).sort((a, b) => a.name.localeCompare(b.name)), format, ...steps }), rest];
    if (kind === 'number') return [h('.figures', rows.slice(0, SERIES_MAX).map(row => h('div', h('strong', format(row.value)), total > 1 && h('p.muted', row.name)))), rest];
    return table(page, {
      label: 'series', id: `p${position}`, rows, key: row => row.name, size: 10,
      columns: [
        { name: 'Series', class: 'rest', cell: row => row.name, sort: row => row.name },
        { name: 'Value', numeric: true, cell: row => format(row.value), sort: row => row.value },
      ],
    });
  }

  return () => show(source, data => [warnings(data), body(panelOf(), data)]);
}
