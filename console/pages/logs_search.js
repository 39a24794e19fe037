/* The form of a search or a query, which puts its values into the URL. */
import { h } from '../lib/dom.js';
import { t } from '../lib/i18n.js';
import { chips } from './logs_filters.js';
import { isLogQuery } from './logs_query.js';
import { fault } from './metrics_result.js';

const LEVELS = { '': t`Any`, info: t`Info and above`, warn: t`Warn and above`, error: t`Error and above` };

const submit = event => event.target.form.requestSubmit();
const field = (label, control, more = '') => h(`label.field${more}`, h('span', label), control);

function searchFields({ project, members, service, text, level, trace }, services, deployed) {
  const projects = [...new Set(['', ...[project, ...deployed.map(one => one.project ?? '')].sort()])];
  const names = [...new Set(['', ...[service, ...members ?? services].sort()])];
  const choice = (name, value, labels) =>
    h('select', { name, value, onchange: submit }, labels.map(([one, label]) => h('option', { key: one, value: one }, label)));
  const typed = (name, value, more) => h('input', { name, value, autocomplete: 'off', spellcheck: 'false', ...more });
  return [
    projects.length > 1 && field(t`Project`, choice('project', project, projects.map(name => [name, name || t`All`])), '.service'),
    field(t`Service`, choice('service', service, names.map(name => [name, name || t`All`])), '.service'),
    field(t`Text`, typed('text', text, { type: 'search', placeholder: t`Text to search for` }), '.grow'),
    field(t`Level`, choice('level', level, Object.entries(LEVELS))),
    field(t`Trace ID`, typed('trace', trace, { size: 9 })),
  ];
}

const queryField = (value, error) => field(t`Query (LogQL)`, h('textarea', {
  name: 'query', rows: 2, value, spellcheck: 'false', placeholder: '{service_name="orders"} |= "timeout"',
  'aria-invalid': Boolean(error), 'aria-describedby': error ? 'fault' : null,
  onkeydown: event => {
    if (event.key !== 'Enter' || event.shiftKey) return;
    event.preventDefault();
    submit(event);
  },
}), '.grow');

/* what: the current search; services: names to choose from; deployed: the deployed services; again(): repeats the search. */
export function form(page, what, { error, services, deployed, again }) {
  const onsubmit = event => {
    event.preventDefault();
    const values = Object.fromEntries(new FormData(event.target));
    const changesProject = 'project' in values && values.project !== page.query('project');
    const url = page.hrefWith(changesProject ? { ...values, service: '' } : values);
    if (url === page.hrefWith({})) again();
    else page.go(url);
  };
  return h('form.stack.tight', { onsubmit },
    h('.row.bottom', what.isRaw ? queryField(page.query('query'), error) : searchFields(what.fields, services, deployed),
      h('button.primary', what.isRaw ? t`Run` : t`Search`)),
    error && fault(what.whole, error),
    (!what.whole || isLogQuery(what.whole)) && chips(page, what.filters));
}
