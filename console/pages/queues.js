/* Queues: all streams, and of one its consumers, messages and dead letters. */
import { actionButton } from '../lib/action.js';
import { path, post, request } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { bytes, count, duration, flag, plural, words } from '../lib/format.js';
import { ago, badge, card, empty, facts, heading, link, notice, show, stat, tabs, tags } from '../lib/parts.js';
import { table } from '../lib/table.js';
import { letters, messages, watchMessages } from './queues_messages.js';
import { pager, valueFields, valueOf, withValue } from './stores.js';

const LIVE = { topics: ['queues'], every: 1000 }; /* the feed does not tell of messages */
const number = (name, of, wide) => ({ name, numeric: true, wide, cell: row => count(of(row)), sort: of });
const oldest = {
  name: 'Oldest waiting', numeric: true, cell: row => duration(row.oldest_waiting_ms), sort: row => row.oldest_waiting_ms ?? -1,
};

function deadCell({ name, dead_letters: dead }) {
  return dead > 0 ? link(badge('bad', count(dead)), 'queues', name, { show: 'dead' }) : count(dead);
}

function all(page) {
  const list = page.watch(() => `/v1/flotilla/queues${page.query('from') && path`?from=${page.query('from')}`}`, LIVE);
  return () => [
    heading('Queues', { about: list.data?.next && `${count(list.data.total)} streams, ${count(list.data.streams.length)} at a time` }),
    card(null, show(list, ({ streams, next }) => [table(page, {
      label: 'streams', key: row => row.name, filter: row => `${row.name} ${row.subjects.join(' ')}`,
      rows: streams.filter(row => !row.dead_of || row.consumers > 0),
      empty: empty('No streams yet. Any client of NATS makes them, or bring those of a running one:', ['import', 'nats', '--help']),
      columns: [
        { name: 'Stream', sort: row => row.name,
          cell: row => [h('span.name', link(row.name, 'queues', row.name)), !row.known && [' ', badge('warn', 'no answer')]] },
        { name: 'Subjects', wide: true, cell: row => tags(row.subjects.length > 3 ? [...row.subjects.slice(0, 3), '…'] : row.subjects) },
        number('Messages', row => row.messages, true),
        { name: 'Size', numeric: true, wide: true, cell: row => bytes(row.bytes), sort: row => row.bytes },
        number('Consumers', row => row.consumers, true),
        number('Waiting', row => row.waiting),
        number('Unacknowledged', row => row.unacknowledged, true),
        oldest,
        { name: 'Dead', numeric: true, cell: deadCell, sort: row => row.dead_letters },
      ],
    }), pager(page, next)])),
  ];
}

function consumerState({ config, num_waiting: pulls, push_bound: isBound, num_pending: waiting, num_ack_pending: out }) {
  if (config.max_ack_pending > 0 && out >= config.max_ack_pending && waiting > 0) return badge('warn', 'at max_ack_pending');
  if (config.deliver_subject) return isBound ? badge('ok', 'pushed') : badge(waiting > 0 ? 'warn' : 'idle', 'nobody listens');
  if (pulls > 0) return badge('ok', plural(pulls, 'pull'));
  return out > 0 ? badge('busy', 'at work') : badge(waiting > 0 ? 'warn' : 'idle', 'nobody pulls');
}

function consumers(page, { name, consumers: total, consumer_detail: rows }) {
  if (!rows) return notice('idle', `The consumers are not shown: their group is slow, or this token lacks write on $JS.API.CONSUMER.LIST.${name}.`);
  return [rows.length < total && notice('idle', `The first ${count(rows.length)} of ${count(total)}; so are the sums above.`), table(page, {
    label: 'consumers', rows, key: row => row.name, filter: rows.length > 10 ? row => row.name : undefined,
    empty: empty('No consumers: nobody takes these messages. A client of NATS adds them.', words(['queue', 'info'], name)),
    columns: [
      { name: 'Consumer', cell: row => h('strong.name', row.name), sort: row => row.name },
      { name: 'State', cell: consumerState },
      { name: 'Subjects', wide: true, cell: ({ config }) => tags(config.filter_subjects ?? [config.filter_subject || 'all']) },
      number('Waiting', row => row.num_pending),
      number('Unacknowledged', row => row.num_ack_pending),
      number('Redelivered', row => row.num_redelivered),
      oldest,
      { name: 'Last delivery', wide: true, cell: row => ago(row.delivered.last_active) },
    ],
  })];
}

function rules({ config, state, cluster, subjects, retention, created }) {
  const limits = [
    config.max_msgs > 0 && plural(config.max_msgs, 'message'), config.max_bytes > 0 && bytes(config.max_bytes),
    config.max_age > 0 && `${duration(config.max_age / 1e6)} old`, config.max_msgs_per_subject > 0 && `${count(config.max_msgs_per_subject)} of each subject`,
  ].filter(Boolean);
  const replicas = (cluster?.replicas ?? []).map(({ name, offline, current }) => `${name}${offline ? ' (away)' : current ? '' : ' (behind)'}`);
  return card('Stream', facts([
    ['Subjects', tags(subjects)], ['Retention', retention + (config.sealed ? ', sealed' : '')], ['Limits', limits.join(', ') || 'none'],
    limits.length > 0 && ['When it is full', config.discard === 'new' ? 'publishes are refused' : 'the oldest go'],
    state.messages > 0 && ['Sequences', `${state.first_seq} to ${state.last_seq}`], state.messages > 0 && ['Newest message', ago(state.last_ts)],
    cluster?.leader && ['Replicas', [`${cluster.leader} (leads)`, ...replicas].join(', ')], ['Made', ago(created)],
  ]));
}

function publish({ name, subjects }) {
  return actionButton('Publish', {
    title: `Publish to ${name}`,
    fields: [
      { name: 'subject', label: 'Subject', required: true, value: subjects[0]?.replace(/(^|(?<=\.))[*>](\..*)?$/, '') ?? '', help: `It takes ${subjects.join(', ')}` },
      ...valueFields('Data'),
      { name: 'id', label: 'Id', help: 'With one, it is stored once however often it is sent.' },
    ],
    command: values => withValue(['queue', 'publish', ...flag('id', values.id)], values.subject, values),
    run: values => request('POST', path`/v1/flotilla/queues/${name}/messages`, { query: { subject: values.subject, id: values.id }, body: valueOf(values) }),
    done: ({ seq, duplicate }) => `${duplicate ? 'It was there already' : 'Stored'} as message ${seq}`,
  }, 'primary');
}

/* What comes while the dialog is open stays. */
function purge({ name, messages: held, state }) {
  const seq = state.last_seq + 1;
  return actionButton('Purge', {
    title: `Purge ${name}`,
    fields: [{ name: 'filter', label: 'Only these subjects', help: 'Such as orders.eu.>; empty: all.' }],
    danger: ({ filter }) => `${filter ? `Messages of ${filter}` : plural(held, 'message')}, up to number ${seq - 1}, will be deleted for good, whether consumed or not.`,
    command: ({ filter }) => words(['queue', 'purge', '--below', seq, ...flag('subject', filter)], name),
    run: ({ filter }) => post(path`/v1/flotilla/queues/${name}/purge`, { seq, ...(filter && { filter }) }),
    done: ({ purged }) => `Purged ${plural(purged, 'message')}`,
  });
}

function numbers(page, stream) {
  const { dead_letters: dead, redelivered } = stream;
  return h('.stats',
    stat('Messages', count(stream.messages), { note: bytes(stream.bytes) }),
    stat('Waiting', count(stream.waiting), { note: `for ${plural(stream.consumers, 'consumer')}` }),
    stat('Unacknowledged', count(stream.unacknowledged), redelivered > 0 ? { note: `${count(redelivered)} redelivered`, tone: 'warn' } : {}),
    stat('Oldest waiting', duration(stream.oldest_waiting_ms)),
    dead !== undefined && stat('Dead letters', count(dead),
      { href: page.hrefWith({ show: 'dead', from: '', subject: '' }), ...(dead > 0 && { note: 'given up', tone: 'bad' }) }));
}

function one(page) {
  const { name } = page;
  const info = page.watch(path`/v1/flotilla/queues/${name}`, LIVE);
  const seen = watchMessages(page, info);
  /* A place among the messages means nothing among the letters. */
  const choice = { ...page, hrefWith: changes => page.hrefWith({ ...changes, from: '', subject: '' }) };
  return () => {
    const stream = info.data;
    const up = [link('Queues', 'queues'), stream?.dead_of && link(stream.dead_of, 'queues', stream.dead_of)].filter(Boolean);
    const shown = page.query('show');
    return [
      heading(name, { up, actions: stream && [stream.messages > 0 && purge(stream), publish(stream)] }),
      show(info, data => numbers(page, data)),
      info.error?.status !== 404 && [
        tabs(choice, 'show', { '': 'Consumers', messages: 'Messages', dead: 'Dead letters' }),
        shown === 'messages' && messages(page, seen(), stream),
        shown === 'dead' && letters(page, seen(), stream),
        shown === '' && stream && [card(null, consumers(page, stream)), rules(stream)],
      ],
    ];
  };
}

export default page => (page.name ? one(page) : all(page));
