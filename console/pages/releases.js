/* The deployed services and the nodes' capacity, as in `flotilla ps`. The page of one service is services_one.js. */
import { h } from '../lib/dom.js';
import { bytes, count, number } from '../lib/format.js';
import { t } from '../lib/i18n.js';
import { ago, badge, card, empty, heading, link, meter, show, tags } from '../lib/parts.js';
import { table } from '../lib/table.js';
import { phaseBadge, PROBLEMS, readyOf, scaleOf, stateBadge } from './releases_words.js';
import oneService from './services_one.js';

const urgency = one => (one.problem || one.state === 'down' || one.state === 'degraded' ? 0 : one.state === 'deploying' ? 1 : 2);

function readiness(one) {
  if (one.kind === 'job') return one.run ? [t`run ${one.run.number}`, ' ', phaseBadge(one.run.state)] : h('span.muted', t`no runs yet`);
  if (one.state === 'completed') return '–';
  return meter(one.ready / one.count, readyOf(one), one.ready < one.count ? 'warn' : 'ok');
}

function newest({ release, stable, step, steps }) {
  return [`#${release.number} `, phaseBadge(release.phase), step > 0 && [' ', t`step ${step} of ${steps}`],
    stable > 0 && stable !== release.number && h('span.muted.nowrap', ' ', t`(stable: #${stable})`)];
}

const projectName = one => (one.project ? `${one.project}/${one.short_name}` : '');

const servicesTable = (page, rows) => table(page, {
  label: 'services and jobs', rows, key: one => one.name, order: 'state', filter: one => `${one.name} ${projectName(one)} ${one.kind} ${one.state} ${one.release.phase}`,
  empty: empty(t`Nothing is deployed yet. To deploy a service, describe it in a flotilla.yaml file in its directory:`, ['deploy', '--help']),
  columns: [
    { name: 'Name', cell: one => link(one.name, 'releases', one.name), sort: one => one.name },
    rows.some(one => one.project) && { name: 'Project', cell: one => projectName(one) || '–', sort: projectName },
    { name: 'State', cell: one => [stateBadge(one.state), ' ', one.problem && badge('bad', PROBLEMS[one.problem])], sort: urgency },
    { name: 'Ready', cell: readiness, sort: one => one.ready },
    { name: 'Scaling', wide: true, cell: scaleOf },
    { name: 'Release', wide: true, cell: newest },
    { name: 'Deployed', wide: true, cell: one => ago(one.release.made), sort: one => one.release.made },
  ],
});

function nodesTable(page, rows) {
  const room = (name, format) => ({ offers, taken }) => (offers ? meter(taken[name] / offers[name], t`${format(taken[name])} of ${format(offers[name])}`) : '–');
  const used = (name, total, format) => ({ usage }) => (usage ? meter(usage[name] / usage[total], t`${format(usage[name])} of ${format(usage[total])}`) : '–');
  const state = node => [
    node.state !== 'alive' ? badge('bad', node.state === 'unseen' ? t`unreachable` : node.state) : node.draining ? badge('idle', t`drained`) : node.refusal ? badge('idle', t`not schedulable`) : badge('ok', t`alive`),
    h('p.muted.small', [node.refusal, node.warning].filter(Boolean).join('; ')),
  ];
  return table(page, {
    id: 'nodes', label: 'nodes', rows, key: node => node.id, size: 10,
    columns: [
      { name: 'Node', cell: node => h('strong', node.name), sort: node => node.name },
      { name: 'State', cell: state },
      { name: 'Instances', numeric: true, cell: node => count(node.taken.instances), sort: node => node.taken.instances },
      { name: 'Memory used', wide: true, cell: used('memory', 'memory_total', bytes) },
      { name: 'CPU cores used', wide: true, cell: used('cpu', 'cores', number) },
      { name: 'Memory allocated (limits)', wide: true, cell: room('memory', bytes) },
      { name: 'CPU cores allocated (limits)', wide: true, cell: room('cpu', number) },
      { name: 'Labels', wide: true, cell: node => tags(node.labels.split(',').filter(Boolean)) },
    ],
  });
}

export default function (page) {
  if (page.name) return oneService(page, true);
  const services = page.watch('/v1/fleet/services?stale', { topics: ['fleet', 'cluster'] });
  const nodes = page.watch('/v1/fleet/nodes?stale', { topics: ['fleet', 'cluster'], every: 5000 });
  return () => [
    heading(t`Deployments`, { about: t`Services and jobs that the cluster runs.` }),
    card(null, show(services, data => servicesTable(page, data.services))),
    card(t`Node capacity`, show(nodes, data => nodesTable(page, data.nodes))),
  ];
}
