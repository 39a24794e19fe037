/* The form of a search or a query, which puts what is asked for into the URL; and a query's fault, at its place. */
import { h } from '../lib/dom.js';
import { localTime, millis } from '../lib/format.js';
import { t } from '../lib/i18n.js';
import { refusal } from '../lib/parts.js';

const UNITS = { s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 };
export const SPANS = { '5m': t`5 minutes`, '15m': t`15 minutes`, '1h': t`1 hour`, '6h': t`6 hours`, '24h': t`24 hours`, '7d': t`7 days`, '30d': t`30 days` };
export const LEVELS = {
  '': [t`Any`], info: [t`Info and above`, 'info|warn|error|critical|fatal'],
  warn: [t`Warn and above`, 'warn|error|critical|fatal'], error: [t`Error and above`, 'error|critical|fatal'],
};

export const spanOf = since => parseInt(since) * UNITS[since.at(-1)];

/* [line, column] of a query's fault; null: the sentence names none. */
export const placeOf = error => error.message.match(/ at line (\d+), col (\d+)/)?.slice(1).map(Number) ?? null;

function fault(query, error) {
  const [line, column] = placeOf(error) ?? [];
  const part = (...range) => [...query.split('\n')[line - 1] ?? ''].slice(...range).join('');
  return h('.stack.tight', { id: 'fault' }, refusal(error), line && h('pre', part(0, column - 1), h('mark', part(column - 1) || ' ')));
}

const inField = ms => (ms ? localTime(ms).replace(/:00$/, '') : '');

export const followButton = (page, isLive) =>
  h('button.small', { type: 'button', onclick: () => page.setQuery({ live: isLive ? '' : 1, until: '' }) }, isLive ? t`Pause` : t`Follow`);

/* what: is asked for now; services: names to choose from; again(): for the same once more. */
export function form(page, what, { error, services, again }) {
  const onsubmit = event => {
    event.preventDefault();
    const { end, until, since, ...values } = Object.fromEntries(new FormData(event.target));
    const isSame = until === inField(what.until); /* the field has no milliseconds */
    const then = isSame ? page.query('until') : new Date(until ? millis(until) + 999 : Date.now()).toISOString();
    const url = page.hrefWith({ ...values, since: since === '1h' ? '' : since, until: end && then });
    if (url === page.hrefWith({})) again();
    else page.go(url);
  };
  const submit = event => event.target.form.requestSubmit();
  const field = (label, control, more = '') => h(`label.field${more}`, h('span', label), control);
  const choice = (name, value, labels) => h('select', { name, value, onchange: submit }, labels.map(([one, label]) => h('option', { key: one, value: one }, label)));
  const typed = (name, more) => h('input', { name, value: page.query(name), autocomplete: 'off', spellcheck: 'false', ...more });

  const searchFields = ({ service, level }) => [
    field(t`Service`, choice('service', service, [...new Set(['', ...[service, ...services].sort()])].map(name => [name, name || t`All`])), '.service'),
    field(t`Text`, typed('text', { type: 'search', placeholder: t`Text to search for` }), '.grow'),
    field(t`Level`, choice('level', level, Object.entries(LEVELS).map(([value, [label]]) => [value, label]))),
    field(t`Trace ID`, typed('trace', { size: 9 })),
  ];
  const queryField = () => field(t`Query (LogQL or PromQL)`, h('textarea', {
    name: 'query', rows: 2, value: page.query('query'), spellcheck: 'false', placeholder: '{service_name="orders"} |= "timeout"',
    'aria-invalid': Boolean(error), 'aria-describedby': error && 'fault',
    onkeydown: event => {
      if (event.key !== 'Enter' || event.shiftKey || event.isComposing) return;
      event.preventDefault();
      submit(event);
    },
  }));
  return h('form.stack.tight', { onsubmit },
    what.isRaw && queryField(),
    error && fault(what.whole, error),
    h('.row.bottom',
      !what.isRaw && searchFields(what.fields),
      field(t`Time range`, choice('since', what.since, Object.entries({ ...SPANS, [what.since]: SPANS[what.since] ?? what.since }))),
      field(t`Until`, choice('end', what.until ? 'then' : '', [['', t`now`], ['then', t`custom time`]])),
      what.until > 0 && h('input', { type: 'datetime-local', step: 1, name: 'until', 'aria-label': t`End time`, value: inField(what.until) }),
      h('button.primary', what.isRaw ? t`Run` : t`Search`)));
}
