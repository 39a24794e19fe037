/* Finds problems in the API's responses. A trouble is { tone, kind, what, why, since, to }, where `to` is the page to open next.
 * A trouble of one service also has `service`, and may name the kind of `traces` that shows it (services_traces.js). */
import { age, bytes, count, duration, millis, percent, plural } from '../lib/format.js';
import { t } from '../lib/i18n.js';
import { healthOf, nameOf } from '../lib/nodes.js';
import { href } from '../lib/parts.js';
import { summaryOf } from './alerts_source.js';
import { phaseName } from './releases_words.js';

const OLD_MESSAGE_MS = 5 * 60_000;
const GROWING_MS = 5 * 60_000; /* dead letters count as growing while the newest is younger than this */
const STUCK_MS = 10 * 60_000; /* in one phase of a release, beyond its planned duration */

const trouble = (kind, to, more) => (tone, what, why, since) => ({ tone, kind, what, why, since, to, ...more });
const sum = (rows, field) => rows.reduce((total, row) => total + row[field], 0);
const some = (names, most) => (names.length > most ? t`${names.slice(0, most).join(', ')} and others` : names.join(', '));

function ofOwnStatus(name, { disk, state, scrub, logs, repairing }) {
  const say = trouble(t`Disk`, href('cluster'));
  return [
    disk?.short && say('bad', t`${name} is low on disk space`, disk.refuses_data ? t`${bytes(disk.free)} free. New data is rejected.` : t`${bytes(disk.free)} free.`),
    state?.full && say('bad', t`${name} has reached its state size limit`,
      t`${bytes(state.bytes)} of ${bytes(state.limit)} used. Delete data or raise --state-limit.`),
    scrub?.damaged_now > 0 && say('bad', t`${name} has corrupt files`, t`${plural(scrub.damaged_now, 'corruption')} not repaired yet.`),
    repairing && say('warn', t`${name} is repairing its Raft log`, t`The node is fetching the lost entries from the other nodes.`),
    logs?.refuses && say('warn', t`${name} is rejecting new logs`, logs.refuses),
  ];
}

function ofMember(member, source, own) {
  const say = trouble(t`Node`, href('cluster'));
  const name = nameOf(member);
  const { tone, since } = healthOf(member, source);
  const why = member.state === 'unseen' && source.data.leader ? t`The leader receives no heartbeat from ${name}.` : t`${source.data.node.name} has no connection to ${name}.`;
  if (tone !== 'ok') return [tone === 'bad' && say('bad', t`${name} is unreachable`, member.refused ?? why, since)];
  const skew = duration(Math.abs(member.clock_skew_ms) + 500);
  return [
    member.clock_skewed_since && say('warn', member.clock_skew_ms > 0 ? t`The clock of ${name} is ${skew} ahead` : t`The clock of ${name} is ${skew} behind`,
      t`The cluster ignores this clock. Check the time synchronization on that machine.`, member.clock_skewed_since),
    member.lag > 0 && say('warn', t`${name} is lagging`, t`The node is up to ${count(member.lag)} Raft entries behind.`),
    member.incomplete_replicas > 0 && say('warn', t`${name} may be missing messages`,
      t`Its replicas of ${plural(member.incomplete_replicas, 'data group')} are incomplete or not yet verified.`),
    ...(own ? ofOwnStatus(name, own) : []),
  ];
}

export function ofCluster(source, statusOf) {
  const { leader, last_contact_ms: contact, groups, members, members_wait: wait, node } = source.data;
  const say = trouble(t`Cluster`, href('cluster'));
  const ofGroups = trouble(t`Cluster`, href('cluster', '', { show: 'groups' }));
  const lastLoss = members.filter(member => member.state !== 'alive').map(member => member.since).sort().at(-1);
  return [
    !leader && say('bad', t`The cluster has no leader`, t`Writes are blocked until a quorum of voters is reachable. This page shows the last state known to ${node.name}.`,
      contact === null ? null : source.time - contact),
    wait && say('warn', t`A membership change is blocked`, wait),
    groups.lost > 0 && ofGroups('bad', t`${plural(groups.lost, 'data group')} lost`, t`Too many replicas have left the cluster to form a quorum.`, lastLoss),
    groups.waiting > 0 && ofGroups('bad', t`${plural(groups.waiting, 'data group')} without quorum`, t`The affected streams cannot accept messages.`, lastLoss),
    ...(source.data.publishes_rejected ?? []).map(({ detail, advice }) =>
      trouble(t`Queue`, href('queues'))('bad', t`Publishes are being rejected: ${detail}`, t`To fix this, ${advice}.`)),
    ...members.flatMap(member => ofMember(member, source, statusOf(member))),
  ];
}

export function ofServices({ services, matching }) {
  const more = matching - services.length;
  return [
    ...services.map(({ name, state, since, instances: { passing, warning, critical } }) =>
      trouble(t`Service`, href('services', name), { service: name })(state === 'failing' ? 'bad' : 'warn', state === 'failing' ? t`${name} is failing` : t`${name} is degraded`,
        t`${count(passing)} of ${plural(passing + warning + critical, 'instance')} passing.`, since)),
    more > 0 && trouble(t`Service`, href('services', '', { state: 'failing,degraded' }))('warn', t`${plural(more, 'more service')} not passing`),
  ];
}

/* One trouble for each service and kind, however many gateways report it. The timeline remembers the start that the first gateway
 * saw, also if that gateway has restarted or lost its traffic since. */
export function ofAnomalies({ anomalies }, changes) {
  return [...Map.groupBy(anomalies, one => `${one.kind} ${one.service}`).values()].map(reports => {
    const [{ service, kind }] = reports;
    const last = changes.find(row => row.service === service && row.event.startsWith(`${kind}_`));
    const since = Math.min(...reports.map(one => millis(one.since)), millis(last?.since) || Infinity);
    const [affected, requests] = [sum(reports, 'affected'), sum(reports, 'requests')];
    const say = trouble(t`Service`, href('services', service), { service, traces: kind === 'errors' ? 'failed' : 'slow' });
    if (kind === 'errors') {
      return say('bad', t`${service} is failing ${percent(affected / requests)} of its requests`, t`${count(affected)} of the last ${count(requests)} requests got a 5xx response.`, since);
    }
    const threshold = duration(Math.min(...reports.map(one => one.threshold_ms)));
    return say('warn', t`${service} is much slower than usual`, t`${count(affected)} of the last ${count(requests)} requests took longer than ${threshold}.`, since);
  });
}

/* A breaker's own age restarts at every probe, so its first opening comes from the timeline. */
function firstOpening(changes, { service, instance, since_ms: ageMs }, time) {
  const last = changes.find(row => row.event === 'breaker' && row.service === service && (row.instance ?? '') === instance);
  return Math.min(time - ageMs, last?.state === 'open' ? last.time : Infinity);
}

/* One trouble for each service, however many instances, nodes and threads have a breaker open. `deployed` lists services with their
 * instances, which are then called by name instead of by address. */
export function ofBreakers({ breakers }, time, changes, deployed = []) {
  const open = Map.groupBy(breakers.filter(breaker => breaker.state !== 'closed'), breaker => breaker.service);
  return [...open].map(([service, all]) => {
    const known = deployed.find(one => one.name === service)?.instances ?? [];
    const instances = [...new Set(all.map(({ instance }) => known.find(one => instance && one.alive && one.address === instance)?.id ?? instance))];
    const isWhole = instances.includes('');
    const openings = all.filter(breaker => breaker.node).map(breaker => firstOpening(changes, breaker, time));
    const trips = Math.max(...all.map(breaker => breaker.trips ?? 0));
    const what = isWhole ? t`The circuit breaker for ${service} is open` : t`The circuit breaker is open for ${plural(instances.length, 'instance')} of ${service}`;
    const failures = [isWhole ? t`Too many requests failed.` : t`Too many requests failed or timed out at ${some(instances, 3)}.`,
      trips > 1 && t`The breaker has opened ${count(trips)} times in a row.`].filter(Boolean).join(' ');
    const since = openings.length > 0 ? Math.min(...openings) : null;
    return all.some(breaker => breaker.order === 'open')
      ? trouble(t`Gateway`, href('gateway', '', { q: service }))(isWhole ? 'bad' : 'warn', what, t`An operator forced the breaker open.`, since)
      : trouble(t`Gateway`, href('services', service), { service, traces: isWhole ? 'failed' : 'retried' })(isWhole ? 'bad' : 'warn', what, failures, since);
  });
}

function ofCertificate({ name, origin, state, not_after: end, failures, error }) {
  const say = trouble(t`Certificate`, href('certificates', '', { q: name }));
  const why = error ?? (origin === 'manual' ? t`Flotilla does not renew this certificate. Replace it with "flotilla certificate set".`
    : t`Flotilla renews a certificate only while ACME is enabled and a route names its host.`);
  if (state === 'expired') return say('bad', t`The certificate for ${name} has expired`, why, end);
  if (state === 'expiring') return say('warn', t`The certificate for ${name} expires in ${duration(Math.max(Date.parse(end) - Date.now(), 0))}`, why);
  if (state === 'pending') return error && say('bad', t`${name} has no certificate after ${plural(failures, 'failed order')}`, why);
  return error && say('warn', failures > 0 ? t`The certificate for ${name} could not be renewed` : t`The certificate for ${name} has an error`, why);
}

export const ofCertificates = ({ certificates }) => certificates.map(ofCertificate);

export function ofDeployed(service) {
  const { name, state, problem, release, run, ready, count: wanted } = service;
  const say = trouble(t`Deployment`, href('releases', name), { service: name });
  const due = Math.max(Date.parse(release.since), Date.parse(service.until) || 0);
  const isShort = state === 'down' || state === 'degraded' || problem === 'failing';
  const isRolledBack = release.phase === 'rolled_back'; /* it has served requests, so the service's page has its traces */
  const sayFailed = isRolledBack ? trouble(t`Deployment`, href('services', name), { service: name, traces: 'failed' }) : say;
  return [
    problem === 'release_failed' && sayFailed(state === 'failed' ? 'bad' : 'warn',
      isRolledBack ? t`Release ${release.number} of ${name} was rolled back` : t`Release ${release.number} of ${name} failed`, release.reason, release.since),
    problem === 'run_failed' && say('warn', t`Run ${run.number} of ${name} failed`, run.reason, run.since),
    problem === 'waiting' && say('warn', t`${name} is waiting for placement`, service.waiting, service.candidate ? release.since : service.count_since),
    isShort && say(state === 'down' ? 'bad' : 'warn', problem === 'failing' ? t`Instances of ${name} are failing` : t`Instances of ${name} are missing`,
      t`${count(ready)} of ${count(wanted)} ready.`),
    service.candidate > 0 && !problem && Date.now() - due > STUCK_MS
      && say('warn', t`Release ${release.number} of ${name} is stuck in the ${phaseName(release.phase)} phase`, release.reason, release.since),
  ];
}

export const ofFleet = ({ services }) => services.flatMap(ofDeployed);

/* `letter` is the stream's newest dead letter, if it could be read. */
function ofDeadLetters({ name, dead_letters: dead, first_letter_time: since, letter }) {
  const header = key => letter?.headers.find(([one]) => one === `Flotilla-Dead-${key}`)?.[1];
  const say = trouble(t`Queue`, href('queues', name, { show: 'dead' }));
  const letters = plural(dead, 'dead letter');
  if (!header('Consumer')) return say('warn', t`${name} has ${letters}`, t`Consumers failed to process messages.`, since);
  return say(Date.now() - millis(letter.time) < GROWING_MS ? 'bad' : 'warn', t`${name} has ${letters}, the latest from ${header('Consumer')}`,
    t`The latest failed ${age(letter.time)} ago: ${header('Detail') || header('Reason')}`, since);
}

function ofStream(stream, time) {
  const { name, oldest_waiting_ms: oldest } = stream;
  return [
    stream.dead_letters > 0 && ofDeadLetters(stream),
    oldest > OLD_MESSAGE_MS && trouble(t`Queue`, href('queues', name))('warn', t`${name} has a message that has been pending for ${duration(oldest)}`,
      t`${count(stream.waiting)} pending, ${count(stream.unacknowledged)} awaiting acknowledgement.`, time - oldest),
  ];
}

/* Streams become unavailable together. They share one row, so that they do not push their cause off the page. */
export function ofQueues({ streams }, time) {
  const silent = streams.filter(stream => !stream.known).map(stream => stream.name);
  return [
    silent.length > 0 && trouble(t`Queue`, href('queues'))('bad', t`${plural(silent.length, 'stream')} unavailable`, t`No leader is reachable for ${some(silent, 10)}.`),
    ...streams.filter(stream => !stream.dead_of).flatMap(stream => ofStream(stream, time)),
  ];
}

export function ofRules({ rules }) {
  return rules.flatMap(({ name, query, problem, alerts }) => {
    const say = trouble(t`Alert`, href('alerts', '', { tab: 'rules', q: name }));
    const firing = alerts.filter(alert => alert.state === 'firing' && !alert.silenced);
    const summaries = [...new Set(firing.map(summaryOf).filter(Boolean))];
    return [
      firing.length > 0 && say('bad', t`${name} is firing`, some(summaries, 3) || query, firing.map(alert => alert.since).sort()[0]),
      problem && say('warn', t`Alerting rule ${name} has an error`, problem),
    ];
  });
}
