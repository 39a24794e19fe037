/* Answers that are numbers: the plot and the table of a query, and how many lines a search has had over its time. */
import { get } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { count, duration, plural } from '../lib/format.js';
import { t } from '../lib/i18n.js';
import { LOKI, nanos, QUERY_MS } from '../lib/lines.js';
import { card, empty, notice, show } from '../lib/parts.js';
import { plot, SERIES_MAX } from '../lib/plot.js';
import { filtered, table } from '../lib/table.js';
import { followButton } from './logs_form.js';

const STEPS_S = [1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 1800, 3600, 7200, 21_600];
const AGAIN_MS = 5000;
const TONES = [[t`errors`, 'bad', /^(error|critical|fatal)$/], [t`warnings`, 'warn', /^warn$/]];

const precise = new Intl.NumberFormat('en', { maximumSignificantDigits: 6 });
export const valueOf = text => Number(text.replace('Inf', 'Infinity'));

/* At most so many round steps, of which the last is at the end: a later one would have a part of its range only. */
export function stepsOf(from, end, most = 240) {
  const seconds = (end - from) / 1000 / most;
  const step = 1000 * (STEPS_S.find(one => one >= seconds) ?? Math.ceil(seconds / 86_400) * 86_400);
  const start = end - Math.max(Math.floor((end - from) / step), 1) * step;
  return { start, end, step, gap: step * 1.5, query: { start: nanos(start), end: nanos(end), step: `${step}ms`, align: 'false' } };
}

export function nameOf({ __name__: name = '', ...labels }) {
  const pairs = Object.entries(labels).map(([label, value]) => `${label}=${JSON.stringify(value)}`).join(', ');
  return name && !pairs ? name : `${name}{${pairs}}`;
}

/* Returns the series of a result as names and points. A native histogram is shown by its count, and its name says so. */
export function namedPoints(result, nameOfMetric) {
  return result.flatMap(({ metric, value, values = value && [value], histogram, histograms = histogram && [histogram] }) => [
    { name: nameOfMetric(metric), values },
    { name: `histogram_count(${nameOfMetric(metric)})`, values: histograms?.map(([seconds, observed]) => [seconds, observed.count]) },
  ]).filter(({ values }) => values);
}

/* The highest first. */
export function seriesOf({ result }, nameOfMetric = nameOf) {
  return namedPoints(result, nameOfMetric).map(({ name, values }) => {
    const points = values.map(([seconds, value]) => [Math.round(seconds * 1000), valueOf(value)]);
    const numbers = points.map(([, value]) => value).filter(value => !Number.isNaN(value));
    const [least, most] = numbers.length > 0 ? [Math.min(...numbers), Math.max(...numbers)] : [NaN, NaN];
    return { name, points, last: points.at(-1)[1], least, most, mean: numbers.reduce((a, b) => a + b, 0) / numbers.length };
  }).sort((a, b) => (b.most || 0) - (a.most || 0));
}

/* Reads a source again, but never before its last reading has ended. */
function renewer(after) {
  let renewed = 0;
  return source => {
    if (source.time === renewed || Date.now() - source.time < after) return;
    renewed = source.time;
    source.reload();
  };
}

export function warnings(answer) {
  const list = [...answer.warnings ?? [], ...answer.infos ?? []];
  return list.length > 0 && notice('warn', h('strong', t`Results may be incomplete`), list.map(note => h('p', note)));
}

export function numbersView(page, isLive) {
  const draw = plot();
  const renew = renewer(AGAIN_MS);
  return source => {
    const answer = source.data;
    const all = (answer.series ??= seriesOf(answer.data));
    const fitting = filtered(all, one => one.name, page.query('q'));
    const drawn = fitting.slice(0, SERIES_MAX).sort((a, b) => a.name.localeCompare(b.name)); /* each keeps its pattern */
    const column = (name, field, wide) => ({ name, numeric: true, wide, cell: one => precise.format(one[field]), sort: one => one[field] || 0 });
    if (isLive()) renew(source);
    return [
      warnings(answer),
      card({ title: t`${plural(all.length, 'series', 'series')}, step ${duration(answer.steps.step)}`, actions: followButton(page, isLive()) },
        all.length === 0 ? empty(t`No data in this time range.`) : draw({ label: t`query results`, series: drawn, ...answer.steps }),
        fitting.length > SERIES_MAX && h('p.muted.small', t`The chart shows the ${SERIES_MAX} series with the highest values. Use the filter below to select others.`)),
      all.length > 0 && card(null, table(page, {
        label: 'series', rows: all, key: one => one.name, filter: one => one.name, size: 20,
        columns: [
          { name: 'Series', cell: one => h('span.series', one.name), sort: one => one.name },
          column('Last', 'last'), column('Min', 'least', true), column('Mean', 'mean', true), column('Max', 'most'),
        ],
      })),
    ];
  };
}

/* A step without lines has no value, and is zero. */
async function countLines({ query, start, end }, { signal }) {
  const steps = stepsOf(start, end || Date.now(), 120);
  const counting = `sum by (detected_level) (count_over_time(${query}\n| drop __error__, __error_details__ [${steps.step}ms]))`;
  const answer = await get(`${LOKI}/query_range`, { query: { query: counting, ...steps.query }, signal, timeout: QUERY_MS });
  const of = (name, tone, levels) => {
    const sums = new Map(Array.from({ length: (steps.end - steps.start) / steps.step + 1 }, (_, i) => [steps.start + i * steps.step, 0]));
    for (const { values } of answer.data.result.filter(one => levels.test(one.metric.detected_level))) {
      for (const [seconds, value] of values) sums.set(Math.round(seconds * 1000), sums.get(Math.round(seconds * 1000)) + Number(value));
    }
    return { name, tone, points: [...sums] };
  };
  return { ...answer, steps, series: [of(t`entries per ${duration(steps.step)}`, '', /^/), ...TONES.map(row => of(...row)).filter(one => one.points.some(([, value]) => value > 0))] };
}

/* wanted(): null, or the query of a search's lines with its `span` and `until`, in ms. */
export function volumeView(page, isLive, wanted) {
  const draw = plot();
  const renew = renewer(3 * AGAIN_MS);
  const source = page.watch(wanted, { read: ({ query, span, until }, options) => countLines({ query, start: (until || Date.now()) - span, end: until }, options) });
  const pick = time => page.go(page.hrefWith({ until: new Date(time).toISOString() }));
  return () => {
    if (!wanted()) return null;
    if (isLive() && source.data) renew(source);
    return h('section.card.volume', show(source, data => [
      warnings(data),
      draw({ label: t`log volume; press Enter to show entries up to the selected time`, series: data.series, low: true, format: count, pick, ...data.steps }),
    ]));
  };
}
