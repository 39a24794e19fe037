/* Services of all protocols. The node filters, orders and cuts the list: there may be ten thousand. */
import { withQuery } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { count, plural } from '../lib/format.js';
import { t } from '../lib/i18n.js';
import { ago, badge, card, curlLine, empty, heading, link, show, tags } from '../lib/parts.js';
import { filterField, pager, table } from '../lib/table.js';
import oneService from './services_one.js';
import { PROTOCOLS, stateBadge, stateName, STATES } from './services_words.js';

const SIZE = 50;

function instancesCell({ instances: { passing, warning, critical } }) {
  const unwell = [critical > 0 && t`${count(critical)} critical`, warning > 0 && t`${count(warning)} warning`].filter(Boolean);
  return [h('span.nowrap', t`${count(passing)} of ${count(passing + warning + critical)}`), unwell.length > 0 && h('span.muted.wide', ` · ${unwell.join(', ')}`)];
}

/* Health checks can pass while requests fail, so the state also shows the gateways' anomalies. */
function stateCell({ name, state }, anomalies) {
  const has = kind => anomalies.some(one => one.service === name && one.kind === kind);
  return h('.row', stateBadge(state), has('errors') && badge('bad', t`high error rate`), has('latency') && badge('warn', t`slow`));
}

const columns = anomalies => [
  { name: 'Service', class: 'service-name', cell: ({ name }) => link(name, 'services', name) },
  { name: 'State', cell: service => stateCell(service, anomalies) },
  { name: 'Passing', cell: instancesCell },
  { name: 'Since', wide: true, class: 'muted', cell: ({ since }) => ago(since) },
  { name: 'Protocol', wide: true, cell: ({ protocols }) => tags(protocols.map(protocol => PROTOCOLS[protocol] ?? protocol)) },
  { name: 'Mode', wide: true, cell: ({ mode }) => (mode === 'mixed' ? t`AP and CP` : mode) },
];

/* The totals are the filter, too. */
function choices(page, states, totals) {
  const choice = (state, label, number) => h('a.stat', {
    href: page.hrefWith({ state, page: '' }), 'aria-current': (state === '' ? states.length === 0 : states.includes(state)) && 'true',
  }, label, h('strong', count(number)));
  return h('nav.stats.service-choices', { 'aria-label': t`Filter by state` },
    choice('', h('span.label', t`all`), totals?.services),
    Object.keys(STATES).map(state => choice(state, totals?.[state] > 0 ? stateBadge(state) : h('span.label', stateName(state)), totals?.[state])));
}

function nothing(page, states, { totals }) {
  if (totals.services > 0 && states.length > 0) return empty(t`No service is ${states.map(stateName).reduce((one, other) => t`${one} or ${other}`)}.`);
  if (page.query('q') !== '') return empty(t`No service name matches the filter.`);
  return empty(t`No services are registered, or you do not have permission to see them. Consul, Eureka and ZooKeeper clients can register as usual. To register a test service:`,
    curlLine('PUT', '/v1/agent/service/register', ` -d '{"Name": "hello", "Port": 9000}'`));
}

function allServices(page) {
  const states = () => page.query('state').split(',').filter(state => Object.hasOwn(STATES, state));
  const number = () => Math.min(Math.max(1, parseInt(page.query('page')) || 1), 1e6);
  const turn = to => page.setQuery({ page: to === 1 ? '' : to });
  const summary = page.watch(() => withQuery('/v1/flotilla/summary', {
    search: page.query('q').trim(), state: states().join(','), offset: (number() - 1) * SIZE, limit: SIZE,
  }), { topics: ['services'], keep: true });
  const anomalies = page.watch('/v1/flotilla/anomalies', { every: 5000 });

  function rows(data) {
    const last = Math.max(1, Math.ceil(data.matching / SIZE));
    if (data.offset === (number() - 1) * SIZE && number() > last) queueMicrotask(() => turn(last)); /* the list has shrunk */
    return h('.flush',
      table(page, { label: 'services', id: 'all', rows: data.services, key: ({ name }) => name, columns: columns(anomalies.data?.anomalies ?? []),
        size: SIZE, empty: nothing(page, states(), data) }),
      data.matching > SIZE && pager(data.offset / SIZE + 1, SIZE, data.matching, turn));
  }

  return () => {
    const totals = summary.data?.totals;
    const instances = totals && Object.values(totals.instances).reduce((sum, one) => sum + one);
    return [
      heading(t`Services`, { about: totals ? t`${plural(instances, 'instance')}, ${count(totals.instances.passing)} passing` : '\u00a0' }),
      choices(page, states(), totals),
      card(null, h('.tools.flush', filterField(page, t`Filter services`, 'q', 'page')), show(summary, rows)),
    ];
  };
}

export default page => (page.name === '' ? allServices(page) : oneService(page));
