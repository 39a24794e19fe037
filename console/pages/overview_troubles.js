/* What is broken, of the API's answers. A trouble is { tone, kind, what, why, since, to }: `to` is where to look next. */
import { bytes, count, duration, plural } from '../lib/format.js';
import { healthOf, nameOf } from '../lib/nodes.js';
import { href } from '../lib/parts.js';
import { firstOpening } from './overview_events.js';

const OLD_MESSAGE_MS = 5 * 60_000;
const STUCK_MS = 10 * 60_000; /* in one phase of a release, beyond what it was to wait */

const trouble = (kind, to) => (tone, what, why, since) => ({ tone, kind, what, why, since, to });

function ofOwnStatus(name, { disk, state, scrub, logs, repairing }) {
  const say = trouble('Disk', href('cluster'));
  return [
    disk?.short && say('bad', `${name} is low on disk space`, `${bytes(disk.free)} free.${disk.refuses_data ? ' New data is rejected.' : ''}`),
    state?.full && say('bad', `${name} has reached its state size limit`,
      `${bytes(state.bytes)} of ${bytes(state.limit)} used. Delete data or raise --state-limit.`),
    scrub?.damaged_now > 0 && say('bad', `${name} has corrupt files`, `${plural(scrub.damaged_now, 'corruption')} not repaired yet.`),
    repairing && say('warn', `${name} is repairing its Raft log`, 'The node is fetching the lost entries from the other nodes.'),
    logs?.refuses && say('warn', `${name} is rejecting new logs`, logs.refuses),
  ];
}

function ofMember(member, source, own) {
  const say = trouble('Node', href('cluster'));
  const name = nameOf(member);
  const { tone, word, since } = healthOf(member, source);
  const why = member.state === 'unseen' && source.data.leader ? `The leader receives no heartbeat from ${name}.` : `${source.data.node.name} has no connection to ${name}.`;
  if (tone !== 'ok') return [tone === 'bad' && say('bad', `${name} is ${word}`, member.refused ?? why, since)];
  return [
    member.clock_skewed_since && say('warn',
      `The clock of ${name} is ${duration(Math.abs(member.clock_skew_ms) + 500)} ${member.clock_skew_ms > 0 ? 'ahead' : 'behind'}`,
      'The cluster ignores this clock. Check the time synchronization on that machine.', member.clock_skewed_since),
    member.lag > 0 && say('warn', `${name} is lagging`, `The node is up to ${count(member.lag)} Raft entries behind.`),
    member.incomplete_replicas > 0 && say('warn', `${name} may be missing messages`, `Its replicas of ${plural(member.incomplete_replicas, 'data group')} are incomplete or not yet verified.`),
    ...(own ? ofOwnStatus(name, own) : []),
  ];
}

export function ofCluster(source, statusOf) {
  const { leader, last_contact_ms: contact, groups, members, members_wait: wait, node } = source.data;
  const say = trouble('Cluster', href('cluster'));
  const ofGroups = trouble('Cluster', href('cluster', '', { show: 'groups' }));
  const lastLoss = members.filter(member => member.state !== 'alive').map(member => member.since).sort().at(-1);
  return [
    !leader && say('bad', 'The cluster has no leader', `Writes are blocked until a quorum of voters is reachable. This page shows the last state known to ${node.name}.`,
      contact === null ? null : source.time - contact),
    wait && say('warn', 'A membership change is blocked', wait),
    groups.lost > 0 && ofGroups('bad', `${plural(groups.lost, 'data group')} lost`, 'Too many replicas have left the cluster to form a quorum.', lastLoss),
    groups.waiting > 0 && ofGroups('bad', `${plural(groups.waiting, 'data group')} without quorum`, 'The affected streams cannot accept messages.', lastLoss),
    ...(source.data.publishes_rejected ?? []).map(({ detail, advice }) =>
      trouble('Queue', href('queues'))('bad', `Publishes are being rejected: ${detail}`, `To fix this, ${advice}.`)),
    ...members.flatMap(member => ofMember(member, source, statusOf(member))),
  ];
}

export function ofServices({ services, matching }) {
  const more = matching - services.length;
  return [
    ...services.map(({ name, state, since, instances: { passing, warning, critical } }) =>
      trouble('Service', href('services', name))(state === 'failing' ? 'bad' : 'warn', `${name} is ${state}`,
        `${count(passing)} of ${plural(passing + warning + critical, 'instance')} passing.`, since)),
    more > 0 && trouble('Service', href('services', '', { state: 'failing,degraded' }))('warn', `${plural(more, 'more service')} not passing`),
  ];
}

/* One for each service, however many instances, nodes and threads have a breaker open. */
export function ofBreakers({ breakers }, time, events) {
  const open = Map.groupBy(breakers.filter(breaker => breaker.state !== 'closed'), breaker => breaker.service);
  return [...open].map(([service, all]) => {
    const instances = new Set(all.map(breaker => breaker.instance));
    const isWhole = instances.has('');
    const openings = all.filter(breaker => breaker.node).map(breaker => firstOpening(events, breaker, time - breaker.since_ms));
    const trips = Math.max(...all.map(breaker => breaker.trips ?? 0));
    const whose = isWhole ? '' : ` at ${[...instances].slice(0, 3).join(', ')}${instances.size > 3 ? ' and others' : ''}`;
    const what = isWhole ? `The circuit breaker for ${service} is open` : `The circuit breaker is open for ${plural(instances.size, 'instance')} of ${service}`;
    const why = all.some(breaker => breaker.order === 'open') ? 'An operator forced the breaker open.'
      : `Too many requests failed${whose}.${trips > 1 ? ` The breaker has opened ${count(trips)} times in a row.` : ''}`;
    return trouble('Gateway', href('gateway', '', { q: service }))(isWhole ? 'bad' : 'warn', what, why, openings.length > 0 ? Math.min(...openings) : null);
  });
}

function ofCertificate({ name, origin, state, not_after: end, failures, error }) {
  const say = trouble('Certificate', href('certificates', '', { q: name }));
  const why = error ?? (origin === 'manual' ? 'Flotilla does not renew this certificate. Replace it with "flotilla certificate set".'
    : 'Flotilla renews a certificate only while ACME is enabled and a route names its host.');
  if (state === 'expired') return say('bad', `The certificate for ${name} has expired`, why, end);
  if (state === 'expiring') return say('warn', `The certificate for ${name} expires in ${duration(Math.max(Date.parse(end) - Date.now(), 0))}`, why);
  if (state === 'pending') return error && say('bad', `${name} has no certificate after ${plural(failures, 'failed order')}`, why);
  return error && say('warn', `The certificate for ${name} ${failures > 0 ? 'could not be renewed' : 'has an error'}`, why);
}

export const ofCertificates = ({ certificates }) => certificates.map(ofCertificate);

function ofDeployed(service) {
  const { name, state, problem, release, run, ready, count: wanted } = service;
  const say = trouble('Deployment', href('releases', name));
  const due = Math.max(Date.parse(release.since), Date.parse(service.until) || 0);
  const isShort = state === 'down' || state === 'degraded' || problem === 'failing';
  return [
    problem === 'release_failed' && say(state === 'failed' ? 'bad' : 'warn',
      `Release ${release.number} of ${name} ${release.phase === 'rolled_back' ? 'was rolled back' : 'failed'}`, release.reason, release.since),
    problem === 'run_failed' && say('warn', `Run ${run.number} of ${name} failed`, run.reason, run.since),
    problem === 'waiting' && say('warn', `${name} is waiting for placement`, service.waiting, service.candidate ? release.since : service.count_since),
    isShort && say(state === 'down' ? 'bad' : 'warn', `Instances of ${name} ${problem === 'failing' ? 'are failing' : 'are missing'}`,
      `${count(ready)} of ${count(wanted)} ready.`),
    service.candidate > 0 && !problem && Date.now() - due > STUCK_MS
      && say('warn', `Release ${release.number} of ${name} is stuck in the ${release.phase} phase`, release.reason, release.since),
  ];
}

export const ofFleet = ({ services }) => services.flatMap(ofDeployed);

function ofStream({ name, dead_letters: dead, oldest_waiting_ms: oldest, ...stream }, time) {
  return [
    dead > 0 && trouble('Queue', href('queues', name, { show: 'dead' }))('warn', `${name} has ${plural(dead, 'dead letter')}`,
      `Consumers failed to process ${dead === 1 ? 'this message' : 'these messages'}.`, stream.first_letter_time),
    oldest > OLD_MESSAGE_MS && trouble('Queue', href('queues', name))('warn', `${name} has a message that has been pending for ${duration(oldest)}`,
      `${count(stream.waiting)} pending, ${count(stream.unacknowledged)} awaiting acknowledgement.`, time - oldest),
  ];
}

/* Streams fall silent together, and must not push their cause off the page. */
export function ofQueues({ streams }, time) {
  const silent = streams.filter(stream => !stream.known).map(stream => stream.name);
  return [
    silent.length > 0 && trouble('Queue', href('queues'))('bad', `${plural(silent.length, 'stream is', 'streams are')} unavailable`,
      `No leader is reachable for ${silent.slice(0, 10).join(', ')}${silent.length > 10 ? ' and others' : ''}.`),
    ...streams.filter(stream => !stream.dead_of).flatMap(stream => ofStream(stream, time)),
  ];
}

export function ofRules({ rules }) {
  const say = trouble('Alert', href('logs', '', { tab: 'rules' }));
  return rules.flatMap(({ name, query, problem, alerts }) => {
    const firing = alerts.filter(alert => alert.state === 'firing');
    return [
      firing.length > 0 && say('bad', `${name} is firing`, query, firing.map(alert => alert.since).sort()[0]),
      problem && say('warn', `Alerting rule ${name} has an error`, problem),
    ];
  });
}
