/* Logs: lines by a search or a query, numbers by a query, and rules. All that is asked for stands in the URL. */
import { get, Refusal } from '../lib/api.js';
import { h, styles } from '../lib/dom.js';
import { flag, millis, words } from '../lib/format.js';
import { t } from '../lib/i18n.js';
import { Lines, LOKI, nanos, QUERY_MS } from '../lib/lines.js';
import { card, command, heading, link, show } from '../lib/parts.js';
import { rulesTable } from './alerts_rules.js';
import { watchAlerts } from './alerts_source.js';
import { form, LEVELS, placeOf, spanOf } from './logs_form.js';
import { follower, linesView } from './logs_lines.js';
import { numbersView, stepsOf, volumeView } from './logs_numbers.js';

await styles('pages/logs.css');

const FIRST_LINES = 200;
const EXAMPLES = {
  [t`Log entries per second by service`]: 'sum by (service_name) (rate({service_name=~".+"} [1m]))',
  [t`Failed requests`]: '{service_name="flotilla-gateway"} | json | status >= 500',
  [t`Gateway responses by status class (PromQL)`]: 'sum by (class) (rate(flotilla_gateway_answers_total[1m]))',
};

const text = JSON.stringify; /* LogQL has the same escapes */

/* The fields of a search in LogQL. A trace's id is in a line's text or in its metadata: the stored lines' filters answer each
 * of the two, while a tail needs both in one query. */
function queriesOf({ service, text: part, level, trace }) {
  const levels = LEVELS[level]?.[1];
  const base = `{service_name${service ? `=${text(service)}` : '=~".+"'}}${part && ` |= ${text(part)}`}${levels ? ` | detected_level=~"${levels}"` : ''}`;
  if (!trace) return { queries: [base], whole: base };
  const anywhere = text(`(?s).*${trace.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&')}.*`);
  return {
    queries: [`${base} |= ${text(trace)}`, `${base} | trace_id=${text(trace)} != ${text(trace)}`],
    whole: `${base} | label_format flotilla_line="{{__line__}}" | trace_id=${text(trace)} or flotilla_line=~${anywhere} | drop flotilla_line`,
  };
}

/* Lines, or numbers. What is no LogQL is tried as PromQL; of two faults the later one is that of the language that was meant. */
async function find({ queries, whole, since, until, isRaw }, known, signal) {
  const end = until ? until + 1 : Date.now();
  const start = Math.max(end - spanOf(since), 1000);
  const steps = stepsOf(start, end);
  const ask = (root, query, more) => get(`${root}/query_range`, { query: { query, ...more }, signal, timeout: QUERY_MS });
  const numbers = async root => ({ ...await ask(root, whole, steps.query), steps, promql: root !== LOKI && whole });
  if (known === whole) return numbers('/prometheus/api/v1');
  try {
    if (isRaw && !/^(\s|\(|#[^\n]*\n)*\{/.test(whole)) return await numbers(LOKI);
    /* Without an end it is the node's now, whatever this machine's clock says. */
    const answers = await Promise.all(queries.map(query => ask(LOKI, query, { start: nanos(start), end: until ? nanos(end) : '', limit: FIRST_LINES })));
    return new Lines(queries, whole, start).take(answers, FIRST_LINES);
  } catch (error) {
    if (!(error instanceof Refusal) || !isRaw || !placeOf(error)) throw error;
    return numbers('/prometheus/api/v1').catch(other => {
      const [ours, theirs] = [placeOf(error), placeOf(other) ?? [Infinity, 0]];
      throw (theirs[0] - ours[0] || theirs[1] - ours[1]) > 0 ? other : error;
    });
  }
}

function wordsOf({ whole, since, until, isRaw, fields }, found, isLive) {
  if (until) return null; /* the command has no such flag */
  const flags = [...flag('since', since !== '1h' && since), ...(found.promql ? ['--promql'] : []), ...(isLive && found instanceof Lines ? ['-f'] : [])];
  if (isRaw || fields.level || /[^\w-]/.test(fields.trace) || /^query$|\{/.test(fields.service)) return words(['logs', 'query', ...flags], whole);
  return words(['logs', ...flags, ...flag('grep', fields.text), ...flag('trace', fields.trace)], ...[fields.service].filter(Boolean));
}

export default function (page) {
  const tab = () => (page.query('tab') === 'rules' ? 'rules' : page.query('tab') === 'query' || page.query('query') ? 'query' : '');
  const asked = () => {
    const fields = Object.fromEntries(['service', 'text', 'level', 'trace'].map(name => [name, page.query(name)]));
    const isRaw = tab() === 'query';
    const query = page.query('query');
    return {
      ...(isRaw ? { queries: [query], whole: query } : queriesOf(fields)), isRaw, fields,
      since: /^[1-9]\d{0,3}[smhd]$/.test(page.query('since')) ? page.query('since') : '1h', until: millis(page.query('until')) || 0,
    };
  };
  const found = page.watch(() => tab() !== 'rules' && asked().whole && asked(), { read: (what, { signal }) => find(what, found.data?.promql, signal) });
  const services = page.watch(() => tab() === '' && `${LOKI}/label/service_name/values?since=${asked().since}`, { keep: true, every: 30_000 });
  const isLive = () => page.query('live') !== '' && !asked().until;
  const lines = linesView(page, isLive);
  const follow = follower(page, isLive);
  const numbers = numbersView(page, isLive);
  const rules = watchAlerts(page, () => tab() === 'rules');
  /* Only after the lines, and not for a trace: its query would read every line. */
  const volume = volumeView(page, isLive, () => {
    const { whole, since, until, fields, isRaw } = asked();
    return found.data instanceof Lines && (isRaw || !fields.trace) && { query: whole, span: spanOf(since), until, of: found.time };
  });

  const results = (what, data) => {
    const line = wordsOf(what, data, isLive());
    return [data instanceof Lines ? lines(data, what, volume()) : numbers(found), line && command(line)];
  };

  return () => {
    const what = asked();
    const error = found.error?.status === 400 && found.error;
    const to = (label, name, changes) => h('a', { href: page.hrefWith({ tab: name, q: '', sort: '', ...changes }), 'aria-current': tab() === name && 'true' }, label);
    follow(found.data instanceof Lines ? found.data : null);
    return [
      heading(t`Logs`),
      h('nav.tabs', { 'aria-label': t`Views` }, to(t`Search`, '', { query: '' }), to(t`Query`, 'query', { query: what.whole }), to(t`Alerting rules`, 'rules')),
      tab() === 'rules' ? card(null, show(rules, data => rulesTable(page, data))) : [
        card(null, form(page, what, { error, services: services.data?.data ?? [], again: () => found.reload() })),
        !what.whole && card(t`Example queries`, Object.entries(EXAMPLES).map(([label, query]) => h('p', link(label, 'logs', '', { query }), ' ', h('code.muted', query)))),
        what.whole && !error && show(found, data => results(what, data)),
      ],
    ];
  };
}
