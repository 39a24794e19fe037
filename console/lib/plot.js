/* Charts of numbers over time (ADR 0054). A series is { name, points: [[ms, value], ...], tone }, the oldest point first. */
import { h, redraw, styles } from './dom.js';
import { clock, count, duration, number, orInfinite } from './format.js';
import { t } from './i18n.js';
import { link } from './parts.js';
import { scaleOf, timeTicks } from './plot_axes.js';
import { BOX, shapesOf, styleOf, svgOf } from './plot_shapes.js';
import { firstTimeOf, fittedStart, isRangeChosen, queryBetween, zoom } from './range.js';

await styles('lib/plot.css');

export const SERIES_MAX = 24; /* eight colours in three patterns */

const MARKER_GAP = 0.1; /* of the chart's width */
const MARKER_LINES_MAX = 12; /* more lines would hide the data, so they become short ticks */
const [DRAG_MIN_PX, TOUCH_DRAG_MIN_PX] = [8, 32];
const compact = new Intl.NumberFormat('en', { notation: 'compact', maximumSignificantDigits: 3 });
const percentOf = share => `${(share * 100).toFixed(2)}%`;

/* All charts of a page show their values at this time; null: each shows its newest values. */
let cursor = null;
let cursorUrl = ''; /* a chart that is removed gets no event, so another URL clears the cursor */
let firstTime = Infinity; /* of the data in all charts at that URL, so that they keep the same time axis */

/* Unless the user has chosen a time range, the charts of a page leave out a long time before their data. */
function startOf(page, options) {
  if (!page || isRangeChosen(page)) return options.start;
  const first = options.isLoading ? Infinity : firstTimeOf(options.series, options.kind);
  if (first < firstTime) {
    firstTime = first;
    redraw();
  }
  return fittedStart(options, firstTime);
}

/* A small chart without axes, for a cell of a table. */
export function spark(series, { start, end, gap }) {
  const { shapes } = shapesOf(series.map((one, i) => ({ ...one, style: styleOf(one, i) })), { start, end, gap });
  return svgOf([h('path.rule', { d: `M0 ${BOX}H${BOX}` }), shapes], { class: 'spark' });
}

function highest(series) {
  if (series.length <= SERIES_MAX) return series;
  const peakOf = ({ points }) => points.reduce((most, [, value]) => Math.max(most, Math.abs(value) || 0), 0);
  const kept = new Set(series.map(one => [one, peakOf(one)]).sort((a, b) => b[1] - a[1]).slice(0, SERIES_MAX).map(([one]) => one));
  return series.filter(one => kept.has(one));
}

/* Returns everything that depends only on the data, so that a move of the cursor redraws no path. */
function modelOf(options, only) {
  const { series: all, start, end, format, scale = scaleOf(format), limits = [] } = options;
  const listed = highest(all).map((one, i) => ({ ...one, style: styleOf(one, i), values: new Map(one.points) }));
  const chosen = listed.filter(one => one.name === only);
  const { ticks, x, y, shapes } = shapesOf(chosen.length > 0 ? chosen : listed, { ...options, scale });
  const level = value => `M0 ${((1 - y(value)) * BOX).toFixed(1)}H${BOX}`;
  return {
    listed, x, only: chosen.length > 0 ? only : null,
    times: [...new Set(listed.flatMap(one => [...one.values.keys()]))].sort((a, b) => a - b),
    timeAt: share => start + (end - start) * (share - x(start)) / (1 - x(start)),
    valueAxis: h('.values', { 'aria-hidden': true }, ticks.toReversed().map(tick => h('span', (format ?? compact.format)(tick)))),
    timeAxis: h('.times', { 'aria-hidden': true }, timeTicks(start, end).map(([time, text]) =>
      h('span', { style: { left: percentOf(x(time)), translate: percentOf(-x(time)) } }, text))),
    drawing: svgOf([h('path.rule', { d: ticks.map(level).join('') }), shapes,
      limits.filter(({ value }) => y(value) >= 0 && y(value) <= 1).map(({ value }) => h('path.limit', { d: level(value) }))]),
  };
}

/* Of markers that are close together, only the last has a label. Each has all labels near it as its tooltip. */
function markerLines({ markers = [], start, end }, x) {
  const sorted = markers.filter(({ time }) => time >= start && time <= end).sort((a, b) => a.time - b.time);
  const columns = [...Map.groupBy(sorted, ({ time }) => Math.round(x(time) * 100)).values()];
  /* A label extends from its line towards the middle of the chart. */
  const extentOf = column => {
    const { time, label } = column.at(-1);
    const width = MARKER_GAP * Math.max(1, (label.length + (column.length > 1 ? 3 : 0)) / 4);
    return x(time) > 0.5 ? [x(time) - width, x(time)] : [x(time), x(time) + width];
  };
  return columns.map((column, i) => {
    const { time, label } = column.at(-1);
    const next = columns[i + 1];
    const isLabelled = !next || extentOf(column)[1] < extentOf(next)[0];
    const title = column.slice(-10).map(one => `${clock(one.time)} ${one.label}`).join('\n');
    return h(columns.length > MARKER_LINES_MAX ? '.marker.short' : '.marker', { title, style: { left: percentOf(x(time)) } },
      isLabelled && h('span', { class: x(time) > 0.5 && 'before' }, label, column.length > 1 && ` +${column.length - 1}`));
  });
}

const swatch = style => h('svg', { viewBox: '0 0 20 8', 'aria-hidden': true }, h('path', { class: style, d: 'M2 4H18' }));

function legend({ listed, only }, limits, time, format, choose) {
  const entry = ({ name, style, values }) => h('li', h('button', {
    type: 'button', 'aria-pressed': name === only, class: only !== null && name !== only && 'faded', title: t`Show only this series`, onclick: () => choose(name),
  }, swatch(`line ${style}`), h('span', name), h('strong', format(values.get(time)))));
  return h('ul.legend', time && h('li.muted', clock(time)), listed.map(entry),
    limits.map(({ label, value }) => h('li', swatch('limit'), h('span', label), h('strong', format(value)))));
}

function asTable(label, { listed, times }, format) {
  return h('.scroll', { tabindex: 0, role: 'group', 'aria-label': label },
    h('table', { 'aria-label': label },
      h('thead', h('tr', h('th', { scope: 'col' }, t`Time`), listed.map(one => h('th.numeric', { scope: 'col' }, one.name)))),
      h('tbody', times.toReversed().map(time => h('tr', { key: time },
        h('td.nowrap', clock(time)), listed.map(one => h('td.numeric', format(one.values.get(time)))))))));
}

/* The links for a selected point. Its value was computed from the `lookback` before it. valueOf(series) returns that value. */
function momentLinks(page, time, { series, isLatency, gap, step = gap, lookback = step, related: { logs = {}, traces = {} } = {} }, valueOf, close) {
  const range = queryBetween(time - Math.max(lookback, 10_000), time + Math.min(step, 10_000));
  const hasErrors = series.some(one => one.tone === 'bad' && valueOf(one) > 0);
  /* A percentile is an estimate within a bucket, and can be twice the duration of the slowest request. */
  const slowMs = isLatency && Math.floor(Math.max(0, ...series.map(valueOf).filter(Number.isFinite)) / 2);
  return h('.row.moment', { role: 'status' },
    h('strong', clock(time)),
    link(t`Logs at this time`, 'logs', '', { ...logs, ...range }),
    link(t`Traces at this time`, 'traces', '', { ...traces, ...range }),
    hasErrors && link(t`Failed traces`, 'traces', '', { ...traces, ...range, errors: 'true' }),
    slowMs > 0 && link(t`Traces slower than ${duration(slowMs)}`, 'traces', '', { ...traces, ...range, min_duration: `${slowMs}ms` }),
    page && h('button.quiet.small', { type: 'button', onclick: () => zoom(page, time - Math.max(10 * step, lookback), time + 10 * step) }, t`Zoom in`),
    h('button.quiet.small', { type: 'button', onclick: close }, t`Close`));
}

const positionOf = (times, time) => times.reduce((best, one, i) => (Math.abs(one - time) < Math.abs(times[best] - time) ? i : best), 0);

/* The time of the nearest point. Where the chart has no point, it must not show the values of another time. */
function snap(times, time, gap) {
  const nearest = times[positionOf(times, time)];
  return Math.abs(nearest - time) <= gap ? nearest : time;
}

/* Returns the event handlers of the drawing area, which change `state` and the cursor. */
function handlersOf(page, state, { times, timeAt }, { end, gap }) {
  const shareOf = ({ clientX, currentTarget }) => {
    const { left, width } = currentTarget.getBoundingClientRect();
    return Math.max(0, Math.min(1, (clientX - left) / width));
  };
  return {
    onkeydown(event) {
      const from = positionOf(times, cursor ?? end); /* keys may come faster than drawings */
      const to = { ArrowLeft: from - 1, ArrowRight: from + 1, PageUp: from + 10, PageDown: from - 10, Home: 0, End: times.length }[event.key];
      if (event.key === 'Enter') state.selected = times[from];
      if (event.key === 'Escape') state.selected = state.drag = null;
      if (to === undefined) return;
      event.preventDefault();
      cursor = times[Math.max(0, to)] ?? null;
    },
    onpointerdown(event) {
      if (event.button !== 0 || !event.isPrimary) return;
      event.currentTarget.setPointerCapture(event.pointerId);
      state.drag = { from: shareOf(event), to: shareOf(event), clientX: event.clientX, isWide: false };
    },
    onpointermove(event) {
      cursor = timeAt(shareOf(event));
      const least = event.pointerType === 'touch' ? TOUCH_DRAG_MIN_PX : DRAG_MIN_PX;
      if (state.drag) Object.assign(state.drag, { to: shareOf(event), isWide: Boolean(page) && Math.abs(event.clientX - state.drag.clientX) >= least });
    },
    onpointerup() {
      const { drag } = state;
      state.drag = null;
      if (drag?.isWide) zoom(page, timeAt(Math.min(drag.from, drag.to)), timeAt(Math.max(drag.from, drag.to)));
      else if (drag) state.selected = snap(times, timeAt(drag.to), gap);
    },
    onpointercancel: () => { state.drag = null; },
    onpointerleave: () => { cursor = null; },
    onblur: () => { cursor = null; },
  };
}

/* Makes one chart. With `page`, dragging zooms the page's time range (lib/range.js); leave it out for live data, which has no other
 * range. Call the result in the view, with these options:
 *   label, series            Of more than SERIES_MAX series, the highest are drawn, and the chart says so.
 *   start, end, step, gap    In ms, as from stepsOf. A line breaks where two points are further apart than `gap`.
 *   format(value), scale     The ticks are round in the scale of valueTicks (lib/plot_axes.js), which lib/format.js's functions imply.
 *   kind                     'stack' for stacked areas, 'bars' for stacked bars; otherwise lines. A series with isUnstacked stays a line.
 *   max                      The value axis reaches at least this value.
 *   limits, markers          [{ value, label }] are horizontal lines, and [{ time, label }] vertical ones.
 *   related, lookback        A click or Enter offers links to that moment's logs and traces. `related` is { logs, traces }, with
 *                            further URL parameters for the two pages. `lookback` is the window of the query in ms.
 *   isLatency                The values are durations of requests in ms, so a point also leads to the slow traces. A series with the
 *                            tone 'bad' leads to the failed traces.
 *   isLoading                The chart is dimmed, because its data belongs to an earlier range or query.
 *   low                      A lower chart, for one that only accompanies a list. */
export function plot(page) {
  const state = { url: '', selected: null, drag: null, only: null, hasTable: false };
  let [model, inputs] = [null, []];

  return given => {
    if (cursorUrl !== location.href) [cursor, cursorUrl, firstTime] = [null, location.href, Infinity];
    const options = { ...given, start: startOf(page, given) };
    const { label, series, start, end, gap, kind, max, low, isLoading, limits = [], format = orInfinite(number) } = options;
    if (state.url !== location.href) Object.assign(state, { url: location.href, selected: null });
    const wanted = [start, end, kind, max, state.only, format(1), JSON.stringify(limits), ...series.flatMap(one => [one.name, one.tone, one.points])];
    if (wanted.length !== inputs.length || wanted.some((one, i) => one !== inputs[i])) [model, inputs] = [modelOf(options, state.only), wanted];
    const { listed, times, x } = model;
    const isInside = time => time !== null && x(time) >= 0 && time <= end;
    const selected = isInside(state.selected ?? null) ? state.selected : null;
    const pointed = isInside(cursor) ? cursor : selected;
    const at = positionOf(times, pointed ?? end);
    const time = pointed === null ? times[at] : snap(times, pointed, gap);
    const selectedValueOf = ({ values }) => values.get(snap(times, selected, gap));
    const band = (name, from, to = from) => h(`.${name}`, { style: { left: percentOf(Math.min(from, to)), width: percentOf(Math.abs(to - from)) } });
    const area = {
      tabindex: 0, role: 'slider', 'aria-label': label, 'aria-valuemin': 0, 'aria-valuemax': Math.max(times.length - 1, 0), 'aria-valuenow': at,
      'aria-valuetext': [clock(time), ...listed.map(one => `${one.name} ${format(one.values.get(time))}`)].join(', '),
      ...handlersOf(page, state, model, options),
    };
    const choose = name => { state.only = name === model.only ? null : name; };
    return h('figure.plot', { class: [low && 'low', isLoading && 'loading', times.length === 0 && 'blank'].filter(Boolean).join(' ') },
      model.valueAxis,
      h('.area', area, model.drawing, markerLines(options, x),
        times.length === 0 && h('p.muted', t`No data in this time range.`),
        isInside(cursor) && band('cursor', x(time)), selected && band('selected', x(selected)),
        state.drag?.isWide && band('dragged', state.drag.from, state.drag.to)),
      model.timeAxis,
      h('figcaption', legend(model, limits, time, format, choose),
        times.length > 0 && h('button.quiet.small', { type: 'button', 'aria-expanded': state.hasTable, 'aria-label': t`Table of ${label}`, onclick: () => { state.hasTable = !state.hasTable; } }, t`Table`)),
      series.length > SERIES_MAX && h('p.muted.small', t`Showing the ${SERIES_MAX} highest of ${count(series.length)} series.`),
      selected && momentLinks(page, selected, { ...options, series: listed }, selectedValueOf, () => { state.selected = null; }),
      state.hasTable && (model.table ??= asTable(label, model, format)));
  };
}
