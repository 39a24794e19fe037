/* The overview: what is broken, since when, and what has changed. It needs no leader, and never calls a part well that
 * it could not read. */
import { get } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { count, millis, number, plural } from '../lib/format.js';
import { healthOf, watchEach, watchStatuses } from '../lib/nodes.js';
import { ago, badge, card, command, empty, heading, href, show, stat } from '../lib/parts.js';
import { table } from '../lib/table.js';
import { CHANGE_COLUMNS, changesOf } from './overview_changes.js';
import { readEvents } from './overview_events.js';
import { ofBreakers, ofCertificates, ofCluster, ofFleet, ofQueues, ofRules, ofServices } from './overview_troubles.js';

const HOURS = { 1: 'Last hour', 24: 'Last 24 hours', 168: 'Last 7 days' };
const RULES_LOOKERS = 3; /* so many nodes, those with the lowest ids, look at the rules */

const TROUBLE_COLUMNS = [
  { name: 'Component', cell: ({ tone, kind }) => badge(tone, [h('span.unseen', tone === 'bad' ? 'Critical: ' : 'Warning: '), kind]) },
  { name: 'Problem', class: 'rest', cell: ({ what, why, to }) => [h('a', { href: to }, h('strong', what)), why && h('p.muted.small', why)] },
  { name: 'Duration', numeric: true, cell: ({ since }) => ago(since, '') },
];

async function readStreams(url, options) {
  const streams = [];
  for (let from = ''; from !== undefined;) {
    const answer = await get(url, { ...options, query: { from, limit: 1000 } });
    streams.push(...answer.streams);
    from = answer.next;
  }
  return { streams };
}

function rulesUrl(status) {
  const lookers = status?.members.filter(member => member.state !== 'left' && member.connected !== false)
    .map(member => member.id).sort((a, b) => a - b).slice(0, RULES_LOOKERS);
  return lookers && `${lookers.includes(status.node.id) ? '' : `/v1/flotilla/nodes/${lookers[0]}`}/v1/flotilla/rules?stale`;
}

function numbers(status, { services, fleet, queues }, top) {
  const members = status.data?.members.filter(member => member.state !== 'left');
  const alive = members?.filter(member => healthOf(member, status).tone === 'ok').length;
  const leader = status.data?.leader;
  const totals = services.data?.totals;
  const deployed = fleet.data?.services;
  const streams = queues.data?.streams;
  const silent = streams?.filter(stream => !stream.known).length;
  const sum = field => streams.reduce((total, stream) => total + (stream[field] ?? 0), 0);
  const gateways = [...top.data?.values() ?? []];
  const rate = field => (gateways.length > 0 ? gateways.reduce((total, one) => total + one[field], 0) : null);
  /* The first of the notes whose number is not 0. */
  const noted = (...notes) => notes.filter(([n]) => n > 0).map(([n, tone, word]) => ({ tone, note: `${number(n)} ${word}` }))[0];
  return h('.stats',
    stat('Nodes', members ? `${alive} of ${members.length}` : '–', { href: href('cluster'),
      ...(members && (leader ? { note: `leader: ${leader.name}`, tone: alive < members.length ? 'warn' : 'ok' } : { note: 'no leader', tone: 'bad' })) }),
    stat('Services', count(totals?.services), { href: href('services'),
      ...(totals && (noted([totals.failing, 'bad', 'failing'], [totals.degraded, 'warn', 'degraded'], [totals.passing, 'ok', 'passing'])
        ?? { note: status.data?.asks_for_tokens && 'visible to your token' })) }),
    stat('Requests per second', number(rate('requests_per_s')), { href: href('gateway'),
      ...(noted([rate('errors_per_s'), 'bad', 'failing']) ?? { note: gateways.length > 0 && `through ${plural(gateways.length, 'gateway')}` }) }),
    stat('Deployments', count(deployed?.length), { href: href('releases'),
      ...(deployed && noted([deployed.filter(one => one.problem).length, 'warn', 'with problems'],
        [deployed.filter(one => one.state === 'down').length, 'bad', 'down'], [deployed.filter(one => one.state === 'degraded').length, 'warn', 'degraded'],
        [deployed.filter(one => one.candidate).length, 'busy', 'rolling out'], [deployed.filter(one => one.state === 'running').length, 'ok', 'running'])) }),
    stat('Pending messages', count(silent === 0 && sum('waiting')), { href: href('queues'),
      ...(streams && (noted([silent, 'bad', 'unavailable'], [sum('dead_letters'), 'warn', 'dead-lettered']) ?? { note: `in ${plural(streams.filter(stream => !stream.dead_of).length, 'stream')}` })) }));
}

/* parts: [name, source, troubles of its data and time] */
function attention(page, parts) {
  const troubles = parts.flatMap(([, source, of]) => (source.data ? of(source.data, source.time) : [])).filter(Boolean)
    .sort((a, b) => (b.tone === 'bad') - (a.tone === 'bad') || (b.kind === 'Cluster') - (a.kind === 'Cluster')
      || Math.round(((millis(b.since) || 0) - (millis(a.since) || 0)) / 2000));
  const unread = parts.filter(([, source]) => source.error || !source.data);
  const isPartial = page.status.data?.asks_for_tokens; /* lists leave out what a token may not read */
  const isEmpty = !isPartial && parts.find(([name]) => name === 'Services')[1].data?.totals.services === 0;
  const well = h('.empty', badge('ok', 'No problems detected'),
    h('p', `Checked: nodes, disks, services, circuit breakers, certificates, deployments, queues and alerting rules${isPartial ? ' that your token can read' : ''}.`),
    isEmpty && [h('p', 'No services yet. To deploy a service, run this in its directory:'), command(['deploy'])]);
  const failed = Map.groupBy(unread.filter(([, source]) => source.error), ([, { error }]) => (error.status === 403 ? 'your token does not have read permission' : error.message));
  return card({ title: 'Needs attention', actions: troubles.length > 0 && h('span.muted', count(troubles.length)) },
    table(page, { id: 'broken', label: 'problems', rows: troubles, key: one => one.to + one.what.replace(/[\d,.]+/g, ''), columns: TROUBLE_COLUMNS, size: 15,
      empty: unread.length === 0 ? well : empty(failed.size > 0 ? 'No problems detected in the data that could be loaded.' : 'Loading…') }),
    [...failed].map(([why, some]) => h('p.small', { key: why }, badge('idle', 'Not checked'), ` ${some.map(([name]) => name).join(', ')}: ${why}`)));
}

export default function (page) {
  const hours = () => (Object.hasOwn(HOURS, page.query('hours')) ? page.query('hours') : '1');
  const statusOf = watchStatuses(page, 3000);
  const services = page.watch('/v1/flotilla/summary?state=failing,degraded', { topics: ['services'] });
  const breakers = page.watch('/v1/flotilla/breakers', { topics: ['breakers'] });
  const certificates = page.watch('/v1/flotilla/certificates?stale', { every: 10_000 });
  const fleet = page.watch('/v1/fleet/services?stale', { topics: ['fleet'] });
  const queues = page.watch('/v1/flotilla/queues', { topics: ['queues'], every: 3000, read: readStreams });
  const rules = page.watch(() => rulesUrl(page.status.data), { topics: ['rules'], every: 10_000, keep: true });
  const top = watchEach(page, '/v1/flotilla/top?brief', 2000);
  const changes = page.watch(() => `/v1/flotilla/changes?since=${hours()}h`, { topics: ['changes'], keep: true });
  const events = page.watch(hours, { every: 10_000, keep: true, read: readEvents });
  const parts = [
    ['Nodes', page.status, () => ofCluster(page.status, statusOf)], ['Services', services, ofServices],
    ['Circuit breakers', breakers, (data, time) => ofBreakers(data, time, events.data)], ['Certificates', certificates, ofCertificates],
    ['Deployments', fleet, ofFleet], ['Queues', queues, ofQueues], ['Alerting rules', rules, ofRules],
  ];
  const range = () => h('select', { 'aria-label': 'Time range', value: hours(), onchange: event => page.setQuery({ hours: event.target.value }) },
    Object.entries(HOURS).map(([value, label]) => h('option', { value }, label)));
  return () => [
    heading('Overview'),
    numbers(page.status, { services, fleet, queues }, top),
    h('.columns',
      attention(page, parts),
      card({ title: 'Recent changes', actions: range() }, show(changes, data => table(page, {
        label: 'changes', rows: changesOf(data.changes, fleet.data?.services ?? [], events.data ?? {}, hours() * 3_600_000), columns: CHANGE_COLUMNS, size: 12,
        key: one => `${one.time} ${one.subject} ${one.words}`, filter: one => `${one.subject} ${one.words} ${one.details}`,
        empty: empty('No changes in this time range.'),
      })))),
  ];
}
