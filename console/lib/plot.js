/* Numbers over time, as lines. A series is { name, points: [[ms, value], ...] }, the oldest point first.
 * Nothing is measured: the lines stretch with their box, and the labels are text beside it. */
import { h, styles } from './dom.js';
import { clock, number } from './format.js';
import { t } from './i18n.js';

await styles('lib/plot.css');

export const SERIES_MAX = 6; /* so many patterns and colours can be told apart */

const BOX = 1000;
const MARKER_GAP = 0.06; /* of the plot's width */
const [MINUTE, HOUR, DAY] = [60_000, 3_600_000, 86_400_000];
const TIME_STEPS = [1000, 2000, 5000, 10_000, 15_000, 30_000, ...[1, 2, 5, 10, 15, 30].map(n => n * MINUTE), ...[1, 2, 3, 6, 12].map(n => n * HOUR)];
const compact = new Intl.NumberFormat('en', { notation: 'compact', maximumSignificantDigits: 3 });
const isDrawn = ([, value]) => Number.isFinite(value);
const percentOf = share => `${(share * 100).toFixed(2)}%`;

/* Round values around all of them and zero. */
function valueTicks(series) {
  let [low, high] = [0, 0];
  for (const { points } of series) {
    for (const [, value] of points.filter(isDrawn)) [low, high] = [Math.min(low, value), Math.max(high, value)];
  }
  const rough = high / 4 - low / 4;
  if (rough < 1e-300) return [0, 1];
  const power = 10 ** Math.floor(Math.log10(rough));
  const step = power * ([1, 2, 5].find(factor => factor * power >= rough) ?? 10);
  const first = Math.floor(low / step);
  return Array.from({ length: Math.ceil(high / step) - first + 1 }, (_, i) => (first + i) * step);
}

/* At most five round times of the reader's zone, as [ms, label]. */
function timeTicks(start, end) {
  const rough = (end - start) / 4.5;
  const step = TIME_STEPS.find(one => one >= rough) ?? Math.ceil(rough / DAY) * DAY;
  const zone = new Date(end).getTimezoneOffset() * MINUTE;
  const [from, to] = step >= DAY ? [5, 10] : [11, step >= MINUTE ? 16 : 19];
  const ticks = [];
  for (let local = Math.ceil((start - zone) / step) * step; local + zone <= end; local += step) {
    ticks.push([local + zone, new Date(local).toISOString().slice(from, to)]);
  }
  return ticks;
}

/* The line breaks where a value is missing, or none has come for longer than `gap`; "h0" makes a dot of a point alone. */
function pathOf(points, x, y, gap) {
  let before = -Infinity;
  return points.map(point => {
    const [time, value] = point;
    const goesOn = time - before <= gap;
    before = isDrawn(point) ? time : -Infinity;
    if (!isDrawn(point)) return '';
    const at = `${(x(time) * BOX).toFixed(1)} ${((1 - y(value)) * BOX).toFixed(1)}`;
    return goesOn ? `L${at}` : `M${at}h0`;
  }).join('');
}

const lines = (paths, more) => h('svg', { viewBox: `0 0 ${BOX} ${BOX}`, preserveAspectRatio: 'none', 'aria-hidden': true, ...more }, paths);
const lineOf = (one, index, d) => h(`path.line.line-${index + 1}`, { d, class: one.tone });

/* For a cell of a table, beside the number that it ends in: no axes, from zero up. */
export function spark(series, { start, end, gap }) {
  const top = valueTicks(series).at(-1);
  const x = time => (time - start) / (end - start);
  const paths = series.map((one, i) => lineOf(one, i, pathOf(one.points, x, value => value / top, gap)));
  return lines([h('path.rule', { d: `M0 ${BOX}H${BOX}` }), paths], { class: 'spark' });
}

function legend(series, values, time, format) {
  return h('ul.legend',
    h('li.muted', clock(time)),
    series.map((one, i) => h('li', h('svg', { viewBox: '0 0 28 8', 'aria-hidden': true }, lineOf(one, i, 'M1 4H27')),
      h('span', one.name), h('strong', format(values[i].get(time))))));
}

/* Of markers that are close together, only the last has a label. */
function markerLabels(markers, x) {
  const sorted = markers.toSorted((a, b) => a.time - b.time);
  return sorted.filter(({ time }, i) => !(x(sorted[i + 1]?.time) - x(time) < MARKER_GAP)).map(({ time, label }) =>
    h('span.marker', { key: label, title: clock(time), style: { left: percentOf(x(time)) } }, label));
}

function asTable(label, series, values, times, format) {
  return h('.scroll', { tabindex: 0, role: 'group', 'aria-label': label },
    h('table', { 'aria-label': label },
      h('thead', h('tr', h('th', { scope: 'col' }, t`Time`), series.map(one => h('th.numeric', { scope: 'col' }, one.name)))),
      h('tbody', times.toReversed().map(time => h('tr', { key: time },
        h('td.nowrap', clock(time)), values.map(of => h('td.numeric', format(of.get(time)))))))));
}

/* Makes one plot, which remembers where its cursor is; call what it returns in the view, with
 * label; series, of which the first SERIES_MAX are drawn, each perhaps with a `tone`; start, end and gap in ms;
 * format(value); low: half as high; pick(ms): for a click, or Enter; markers: [{ time, label }], drawn as vertical lines. */
export function plot() {
  let cursor = null; /* a time; null: the newest */
  let isPointed = false;
  let hasTable = false;

  return ({ label, series: all, start, end, gap, format, low, pick, markers = [] }) => {
    const series = all.slice(0, SERIES_MAX);
    const values = series.map(one => new Map(one.points));
    const times = [...new Set(values.flatMap(of => [...of.keys()]))].sort((a, b) => a - b);
    const ticks = valueTicks(series);
    const x = time => (time - start) / (end - start);
    const y = value => (value - ticks[0]) / (ticks.at(-1) - ticks[0]);
    const nearest = time => times.reduce((best, one, i) => (Math.abs(one - time) < Math.abs(times[best] - time) ? i : best), 0);
    const marked = markers.filter(({ time }) => time >= start && time <= end);
    const at = nearest(cursor ?? end);
    const exact = format ?? number;
    const onkeydown = event => {
      const from = nearest(cursor ?? end); /* keys may come faster than drawings */
      const to = { ArrowLeft: from - 1, ArrowRight: from + 1, PageUp: from + 10, PageDown: from - 10, Home: 0, End: times.length }[event.key];
      if (event.key === 'Enter' && times.length > 0) pick?.(times[from]);
      if (to === undefined) return;
      event.preventDefault();
      [cursor, isPointed] = [times[Math.max(0, to)] ?? null, false];
    };
    const timeAt = ({ clientX, currentTarget }) => {
      const { left, width } = currentTarget.getBoundingClientRect();
      return times[nearest(start + (end - start) * (clientX - left) / width)] ?? null;
    };
    const area = {
      tabindex: 0, role: 'slider', 'aria-label': label, 'aria-valuemin': 0, 'aria-valuemax': Math.max(times.length - 1, 0), 'aria-valuenow': at,
      'aria-valuetext': [clock(times[at]), ...series.map((one, i) => `${one.name} ${exact(values[i].get(times[at]))}`)].join(', '),
      class: pick && 'picks', onkeydown,
      onpointermove: event => { [cursor, isPointed] = [timeAt(event), true]; },
      onpointerleave: () => { if (isPointed) cursor = null; },
      onclick: event => times.length > 0 && pick?.(timeAt(event)),
    };
    return h('figure.plot', { class: low && 'low' },
      h('.values', { 'aria-hidden': true }, ticks.toReversed().map(tick => h('span', (format ?? compact.format)(tick)))),
      h('.area', area,
        lines([
          h('path.rule', { d: ticks.map(tick => `M0 ${(1 - y(tick)) * BOX}H${BOX}`).join('') }),
          marked.length > 0 && h('path.marker', { d: marked.map(({ time }) => `M${(x(time) * BOX).toFixed(1)} 0V${BOX}`).join('') }),
          series.map((one, i) => lineOf(one, i, pathOf(one.points, x, y, gap))),
          times.length > 0 && h('path.cursor', { d: `M${x(times[at]) * BOX} 0V${BOX}` }),
        ]),
        markerLabels(marked, x)),
      h('.times', { 'aria-hidden': true }, timeTicks(start, end).map(([time, text]) =>
        h('span', { style: { left: percentOf(x(time)), translate: percentOf(-x(time)) } }, text))),
      h('figcaption', legend(series, values, times[at], exact),
        h('button.quiet.small', { type: 'button', 'aria-expanded': hasTable, 'aria-label': t`Table of ${label}`, onclick: () => { hasTable = !hasTable; } }, t`Table`)),
      hasTable && asTable(label, series, values, times, exact));
  };
}
