/* The list of lines, the newest first. It is one stop of the Tab key: arrows move in it, and Enter opens a line. */
import { Refusal } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { clock, count, duration, plural } from '../lib/format.js';
import { t } from '../lib/i18n.js';
import { ROWS_MAX } from '../lib/lines.js';
import { badge, card, empty, link, notice, refusal } from '../lib/parts.js';
import { followButton } from './logs_form.js';

const OLDER_LINES = 200;
const SHORT_MAX = 600; /* letters of a line that is not opened */
const FIELDS_MAX = 200;
const TONES = { warn: 'warn', error: 'bad', critical: 'bad', fatal: 'bad' };
const TAILS = { dialling: ['busy', t`connecting`], live: ['ok', t`live::tail`], lost: ['bad', t`disconnected`], refused: ['bad', t`closed`] };

function flat(value, name) {
  const isOpened = typeof value === 'object' && value !== null && Object.getPrototypeOf(value) === Object.prototype && Object.keys(value).length > 0;
  if (isOpened) return Object.entries(value).flatMap(([key, one]) => flat(one, name ? `${name}.${key}` : key));
  return [[name, typeof value === 'string' ? value : JSON.stringify(value)]];
}

const firstLine = text => text.split('\n', 1)[0];

/* The number of lines of an entry that has several, such as a stack trace. */
function lineCount({ text }) {
  const lines = text.trimEnd().split('\n').length;
  return lines > 1 && h('span.more', plural(lines, 'line'));
}

/* [name, value] of a line in JSON or logfmt. Numbers stay as they were written: an id may have more digits than a double. */
function fieldsOf(text) {
  try {
    if (text.startsWith('{')) return flat(JSON.parse(text, (_, value, { source } = {}) => (source && JSON.rawJSON && typeof value === 'number' ? JSON.rawJSON(source) : value)), '');
  } catch {
    /* It only begins like JSON. */
  }
  return [...firstLine(text).matchAll(/(?:^|\s)([\w.-]+)=(?:"((?:[^"\\]|\\.)*)"|(\S*))/g)].map(([, name, quoted, bare]) => [name, bare ?? quoted.replace(/\\(["\\])/g, '$1')]);
}

/* The gateways' own lines begin with ids, and what people look for would be cut off. */
function shortOf({ labels, text }) {
  const { status, method, host, path, service, reason, duration_us: us } = Object.fromEntries(labels.service_name === 'flotilla-gateway' ? fieldsOf(text) : []);
  const short = status && us && path ? `${status} ${method} ${host}${path}${service ? ` → ${service}` : ''} in ${duration(us / 1000)} ${reason ?? ''}` : text;
  return short.length > SHORT_MAX ? `${short.slice(0, SHORT_MAX)}…` : short;
}

const pairs = (title, list) => list.length > 0 && h('div', h('h3', title), h('dl.pairs', list.map(([name, value]) => [h('dt', name), h('dd', value)])));

function opened(page, { labels, text, ms }, { whole, since }) {
  const fields = fieldsOf(text).slice(0, FIELDS_MAX);
  const trace = labels.trace_id ?? fields.find(([name]) => /^trace_?id$/i.test(name))?.[1];
  const traceId = trace ?? text.match(/\b[\da-f]{32}\b/)?.[0] ?? '';
  const service = labels.service_name;
  const only = (name, value) => h('a', { href: page.hrefWith({ tab: 'query', query: `${whole}${whole.includes('#') ? '\n' : ' '}| ${name}=${JSON.stringify(value)}` }), title: t`Filter by this value` }, value);
  return h('.opened.stack.tight',
    h('pre', text),
    h('.columns', pairs(t`Labels`, Object.entries(labels).map(([name, value]) => [name, only(name, value)])), pairs(t`Fields`, fields)),
    h('.row.links',
      /^[\da-f]{16,32}$/i.test(traceId) && link(t`Show trace`, 'traces', traceId),
      trace && link(t`Show logs for this trace`, 'logs', '', { trace, since, until: page.query('until') }),
      service && link(t`Show surrounding logs`, 'logs', '', { service, until: new Date(ms + 2000).toISOString() }),
      labels.release && link(t`View deployment ${service}`, 'releases', service)));
}

function moveFocus(event) {
  const row = event.target.localName === 'summary' && event.target.parentNode;
  const list = event.currentTarget;
  const to = row && { ArrowDown: row.nextSibling ?? row, ArrowUp: row.previousSibling ?? row, Home: list.firstChild, End: list.lastChild }[event.key];
  if (!to) return;
  event.preventDefault();
  to.firstChild.focus();
}

/* Returns what the view calls with the lines that it shows, or null: these alone have a tail, while one is wanted. */
export function follower(page, isLive) {
  let followed = null;
  /* A browser does not notice that a node's machine is gone, but the frame does. */
  const follow = (lines = followed) => {
    if (lines !== followed) followed?.follow(false);
    followed = lines;
    lines?.follow(isLive() && !document.hidden && !page.signal.aborted && page.status.error?.status !== 0);
  };
  document.addEventListener('visibilitychange', () => follow(), { signal: page.signal });
  page.signal.addEventListener('abort', () => follow(null));
  return follow;
}

export function linesView(page, isLive) {
  const looks = new WeakMap(); /* row -> { isOpen, isStop, tree }: a thousand rows are not made anew for one more */
  let stop = null;
  let older = {}; /* { lines, isRunning, error } */

  function rowOf(row, what, isStop) {
    const look = looks.get(row) ?? { isOpen: false };
    looks.set(row, look);
    if (look.tree && look.isStop === isStop) return look.tree;
    const { service_name: service, detected_level: level = 'unknown' } = row.labels;
    const ontoggle = event => Object.assign(look, { isOpen: event.target.open, tree: null });
    look.isStop = isStop;
    return (look.tree = h('details', { key: row.id, ontoggle },
      h('summary', { tabindex: isStop ? 0 : -1, onfocus: () => { stop = row; } },
        h('time', `${clock(row.ms)}.${String(row.ms % 1000).padStart(3, '0')}`),
        h('span.level', TONES[level] ? badge(TONES[level], level) : level !== 'unknown' && level),
        h('span.from', what.fields.service && !what.isRaw ? row.labels.instance ?? row.labels.node ?? service : service),
        h('span.text', shortOf(row)), lineCount(row)),
      look.isOpen && opened(page, row, what)));
  }

  async function fetchOlder(lines) {
    if (older.lines === lines && older.isRunning) return;
    const mine = (older = { lines, isRunning: true });
    try {
      await lines.older(OLDER_LINES, page.signal);
    } catch (error) {
      if (!(error instanceof Refusal)) throw error;
      mine.error = error;
    } finally {
      mine.isRunning = false;
    }
  }

  function foot(lines) {
    const { isRunning, error } = older.lines === lines ? older : {};
    const isFull = lines.rows.length === ROWS_MAX;
    const goOn = () => page.go(page.hrefWith({ until: new Date(lines.rows.at(-1).ms).toISOString() }));
    const sentence = isFull ? t`This view shows at most ${count(ROWS_MAX)} entries.` : !lines.hasOlder && t`No older entries in this time range.`;
    const mayAsk = isFull || (lines.hasOlder && !isRunning);
    return [error && refusal(error), h('.pager.flush', h('span.muted', sentence),
      h('button.small', { type: 'button', 'aria-disabled': !mayAsk, onclick: () => mayAsk && (isFull ? goOn() : fetchOlder(lines)) }, t`Load older entries`))];
  }

  function draw(lines, what, volume) {
    const { rows, notes, tail } = lines;
    const isAway = isLive() && page.status.error?.status === 0;
    const entries = plural(rows.length, 'log entry', 'log entries');
    const first = rows.includes(stop) ? stop : rows[0];
    return [
      (isAway || tail === 'lost') && notice('warn', t`The live tail is disconnected. The console is reconnecting and will load the entries that it missed.`, ' ', !isAway && t`If you use a proxy, it must support WebSockets.`),
      notes.length > 0 && notice('warn', h('strong', t`Log entries may be missing`), notes.map(note => h('p', note))),
      volume,
      card({ title: lines.hasOlder ? t`Latest ${entries}` : entries, actions: [TAILS[tail] && badge(...TAILS[tail]), followButton(page, isLive())] },
        rows.length === 0 && empty(t`No log entries match in this time range. Output of deployed services is collected automatically. Other applications can send logs through the Loki API, OTLP or syslog.`, ['logs', '--since', '7d']),
        rows.length > 0 && [h('.lines.flush', { onkeydown: moveFocus }, rows.map(row => rowOf(row, what, row === first))), foot(lines)]),
    ];
  }

  return draw;
}
