/* Rules: queries that should find nothing, and what they find. */
import { actionButton } from '../lib/action.js';
import { del, path, put } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { count, flag, words } from '../lib/format.js';
import { ago, badge, card, empty, link, show } from '../lib/parts.js';
import { table } from '../lib/table.js';
import { nameOf } from './logs_numbers.js';

const TONES = { firing: 'bad', failing: 'bad', pending: 'warn', ok: 'ok', unknown: 'idle' }; /* the worst first */
const ALERTS_SHOWN = 5;

function findings({ alerts, problem, state }) {
  return [
    alerts.slice(0, ALERTS_SHOWN).map(alert => h('div', h('span.series', `${nameOf(alert.labels)} is ${alert.value}`), ' ', h('span.muted', `${alert.state}, found `, ago(alert.since)))),
    alerts.length > ALERTS_SHOWN && h('.muted', `and ${count(alerts.length - ALERTS_SHOWN)} more`),
    problem && h('p', problem),
    state === 'unknown' && h('span.muted', 'Not looked at here, or not yet: the first three nodes look.'),
  ];
}

function setAction(known) {
  const given = values => ['for', 'webhook'].filter(name => values[name]).map(name => [name, values[name]]);
  return {
    title: 'Add a rule', verb: 'Add',
    fields: [
      { name: 'name', label: 'Name', required: true },
      { name: 'query', label: 'Query', type: 'textarea', rows: 3, required: true, placeholder: 'up == 0', help: 'In LogQL or PromQL. It should find nothing.' },
      { name: 'for', label: 'Fires after', placeholder: '0s', help: 'When a series has been found for so long, such as 2m.' },
      { name: 'webhook', label: 'Webhook', type: 'url', help: 'Gets what fires and what is resolved, by POST.' },
    ],
    danger: ({ name }) => known().some(rule => rule.name === name) && `There is a rule ${name}: it is replaced, with its webhook.`,
    command: values => words(['rules', 'set', ...given(values).flatMap(pair => flag(...pair))], values.name, values.query),
    run: values => put(path`/v1/flotilla/rules/${values.name}`, { query: values.query, ...Object.fromEntries(given(values)) }),
  };
}

const remove = ({ name }) => actionButton('Remove', {
  title: `Remove rule ${name}`, danger: 'It is gone with its webhook, which is not told that its alerts have ended.',
  command: words(['rules', 'rm'], name), run: () => del(path`/v1/flotilla/rules/${name}`),
}, 'small');

export default function (page, isShown) {
  const source = page.watch(() => isShown() && '/v1/flotilla/rules?stale', { topics: ['rules'], every: 5000 });
  const add = actionButton('Add a rule', setAction(() => source.data?.rules ?? []), 'primary');
  return () => card(null, show(source, data => table(page, {
    label: 'rules', rows: data.rules, key: rule => rule.name, filter: rule => `${rule.name} ${rule.state} ${rule.query}`, order: 'state',
    tools: [h('span.grow'), add],
    empty: empty('No rules yet. A rule is a query that should find nothing.', ['rules', 'set', 'down', 'up == 0', '--for', '1m']),
    columns: [
      { name: 'Rule', cell: rule => [link(rule.name, 'logs', '', { query: rule.query }), h('.series.muted', rule.query)], sort: rule => rule.name },
      { name: 'State', cell: rule => badge(TONES[rule.state], rule.state), sort: rule => Object.keys(TONES).indexOf(rule.state) },
      { name: 'Finds', cell: findings },
      { name: 'Fires after', wide: true, cell: rule => [rule.for, h('.muted.small.nowrap', `asked every ${rule.every}`)] },
      { name: 'Webhook', wide: true, cell: rule => rule.webhook_host },
      { name: 'Actions', unnamed: true, class: 'actions', cell: remove },
    ],
  })));
}
