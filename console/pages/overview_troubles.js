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
    disk?.short && say('bad', `${name} is short of room`, `${bytes(disk.free)} are free.${disk.refuses_data ? ' New data is refused.' : ''}`),
    state?.full && say('bad', `The state is full at ${name}`, `It has ${bytes(state.bytes)} of ${bytes(state.limit)}.`),
    scrub?.damaged_now > 0 && say('bad', `${name} has damaged files`, `${plural(scrub.damaged_now, 'damage')} not mended yet.`),
    repairing && say('warn', `${name} repairs its log`, 'It takes what it has lost from the others.'),
    logs?.refuses && say('warn', `${name} refuses log lines`, logs.refuses),
  ];
}

function ofMember(member, source, own) {
  const say = trouble('Node', href('cluster'));
  const name = nameOf(member);
  const { tone, word, since } = healthOf(member, source);
  const why = word === 'unseen' ? 'The leader does not hear it.' : `${source.data.node.name} has no connection with it.`;
  if (tone !== 'ok') return [tone === 'bad' && say('bad', `${name} is ${word}`, member.refused ?? why, since)];
  return [
    member.clock_skewed_since && say('warn',
      `The clock of ${name} is ${duration(Math.abs(member.clock_skew_ms) + 500)} ${member.clock_skew_ms > 0 ? 'ahead' : 'behind'}`,
      'The cluster ignores this clock. Check the time synchronization on that machine.', member.clock_skewed_since),
    member.lag > 0 && say('warn', `${name} lags`, `It is up to ${count(member.lag)} entries behind.`),
    member.incomplete_replicas > 0 && say('warn', `${name} may lack messages`, `Of ${plural(member.incomplete_replicas, 'data group')}.`),
    ...(own ? ofOwnStatus(name, own) : []),
  ];
}

export function ofCluster(source, statusOf) {
  const { leader, last_contact_ms: contact, groups, members, members_wait: wait, node } = source.data;
  const say = trouble('Cluster', href('cluster'));
  const ofGroups = trouble('Cluster', href('cluster', '', { show: 'groups' }));
  const lastLoss = members.filter(member => member.state !== 'alive').map(member => member.since).sort().at(-1);
  return [
    !leader && say('bad', 'There is no leader', `Writes wait for a majority of the voters. This is what ${node.name} knew last.`,
      contact === null ? null : source.time - contact),
    wait && say('warn', 'A change of the members waits', wait),
    groups.lost > 0 && ofGroups('bad', `${plural(groups.lost, 'data group')} lost`, 'Most of their disks have left the cluster.', lastLoss),
    groups.waiting > 0 && ofGroups('bad', `${plural(groups.waiting, 'data group')} without a majority`, 'Their streams take no messages.', lastLoss),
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
    const whose = isWhole ? '' : ` at ${[...instances].slice(0, 3).join(', ')}${instances.size > 3 ? ' and more' : ''}`;
    const what = isWhole ? `The breaker of ${service} is open` : `The breaker is open for ${plural(instances.size, 'instance')} of ${service}`;
    const why = all.some(breaker => breaker.order === 'open') ? 'Somebody has opened it.'
      : `Too many requests have failed${whose}.${trips > 1 ? ` It has opened ${count(trips)} times in a row.` : ''}`;
    return trouble('Gateway', href('gateway', '', { q: service }))(isWhole ? 'bad' : 'warn', what, why, openings.length > 0 ? Math.min(...openings) : null);
  });
}

function ofDeployed(service) {
  const { name, state, problem, release, run, ready, count: wanted } = service;
  const say = trouble('Release', href('releases', name));
  const due = Math.max(Date.parse(release.since), Date.parse(service.until) || 0);
  const isShort = state === 'down' || state === 'degraded' || problem === 'failing';
  return [
    problem === 'release_failed' && say(state === 'failed' ? 'bad' : 'warn',
      `Release ${release.number} of ${name} ${release.phase === 'rolled_back' ? 'was rolled back' : 'has failed'}`, release.reason, release.since),
    problem === 'run_failed' && say('warn', `Run ${run.number} of ${name} has failed`, run.reason, run.since),
    problem === 'waiting' && say('warn', `${name} waits for a place`, service.waiting, service.candidate ? release.since : service.count_since),
    isShort && say(state === 'down' ? 'bad' : 'warn', `Instances of ${name} ${problem === 'failing' ? 'fail' : 'are missing'}`,
      `${count(ready)} of ${count(wanted)} ready.`),
    service.candidate > 0 && !problem && Date.now() - due > STUCK_MS
      && say('warn', `Release ${release.number} of ${name} is stuck in ${release.phase}`, release.reason, release.since),
  ];
}

export const ofFleet = ({ services }) => services.flatMap(ofDeployed);

function ofStream({ name, dead_letters: dead, oldest_waiting_ms: oldest, ...stream }, time) {
  return [
    dead > 0 && trouble('Queue', href('queues', name, { show: 'dead' }))('warn', `${name} has ${plural(dead, 'dead letter')}`,
      `Its consumers have given ${dead === 1 ? 'it' : 'them'} up.`, stream.first_letter_time),
    oldest > OLD_MESSAGE_MS && trouble('Queue', href('queues', name))('warn', `${name} has a message that is ${duration(oldest)} old`,
      `${count(stream.waiting)} waiting, ${count(stream.unacknowledged)} not acknowledged.`, time - oldest),
  ];
}

/* Streams fall silent together, and must not push their cause off the page. */
export function ofQueues({ streams }, time) {
  const silent = streams.filter(stream => !stream.known).map(stream => stream.name);
  return [
    silent.length > 0 && trouble('Queue', href('queues'))('bad', `${plural(silent.length, 'stream does', 'streams do')} not answer`,
      `No leader can be reached for ${silent.slice(0, 10).join(', ')}${silent.length > 10 ? ' and more' : ''}.`),
    ...streams.filter(stream => !stream.dead_of).flatMap(stream => ofStream(stream, time)),
  ];
}

export function ofRules({ rules }) {
  const say = trouble('Rule', href('logs', '', { tab: 'rules' }));
  return rules.flatMap(({ name, query, problem, alerts }) => {
    const firing = alerts.filter(alert => alert.state === 'firing');
    return [
      firing.length > 0 && say('bad', `${name} fires`, query, firing.map(alert => alert.since).sort()[0]),
      problem && say('warn', `${name} has a problem`, problem),
    ];
  });
}
