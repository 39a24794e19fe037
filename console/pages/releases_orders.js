/* What can be asked of a deployed service. Who has not the right is told so, and gets the command alone. */
import { actionButton } from '../lib/action.js';
import { del, path, post, Refusal } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { clock } from '../lib/format.js';
import { notice } from '../lib/parts.js';

const RIGHT = 'This runs programs on the nodes, so it takes a token with fleet = "write". In a cluster without tokens the console only looks: '
  + 'give the command on a node’s machine, as root or the node’s user, or elsewhere with --secret-file.';

const order = (name, word, body) => post(path`/v1/fleet/services/${name}/${word}`, body);

function scale({ name, count, pinned, min, max }) {
  const number = text => {
    if (!/^(\d+|auto)$/.test(text)) throw new Refusal(400, 'bad_input', 'the count is a whole number, or auto');
    return text === 'auto' ? text : Number(text);
  };
  return {
    title: `Scale ${name}`,
    fields: [{ name: 'count', label: 'Instances', value: String(count), required: true,
      help: `A number holds until the next, also for later releases${pinned ? ', as one does now' : ''}. auto leaves it to the file: ${min < max ? `${min} to ${max}` : min}.` }],
    danger: values => /^0+$/.test(values.count) && 'All instances end, and no request starts one.',
    command: values => ['scale', name, values.count],
    run: async values => order(name, 'scale', { count: number(values.count) }),
  };
}

/* Always to a release that is named: the one that was read of, whatever has been deployed since. */
function rollback({ name, release, releases, stable }) {
  const runs = releases.find(one => one.number === stable);
  const proven = releases.filter(one => ['stable', 'retired'].includes(one.phase) && !(release.ended && one.hash === runs?.hash)).sort((a, b) => b.number - a.number);
  return proven.length > 0 && {
    title: `Roll back ${name}`,
    fields: [{ name: 'release', label: 'To', value: String(proven[0].number),
      options: Object.fromEntries(proven.map(one => [one.number, `Release ${one.number}, of ${clock(one.made)}`])) }],
    danger: release.ended ? 'Its instances are replaced. That is a new release, so it can be undone.' : `Release ${release.number} is given up.`,
    command: values => ['rollback', name, values.release],
    run: values => order(name, 'rollback', { release: Number(values.release) }),
    done: (answer, values) => `Release ${answer.release} of ${name} is as ${values.release} was`,
  };
}

/* The API promotes the newest release, which need not be the one that the dialog names any more. */
function promote({ name, release: { number } }, source) {
  return {
    danger: `Release ${number} skips what is left of its steps and its watch: after that only you take it back.`,
    async run() {
      if (source.data?.release.number !== number) throw new Refusal(409, 'conflict', `Nothing was promoted: release ${number} is not the newest any more.`);
      return order(name, 'promote');
    },
  };
}

function ordersOf(page, source) {
  const service = source.data;
  const { name, kind, state, release } = service;
  const plain = (label, word, more) => ({ title: `${label} ${name}`, command: [word, name], run: () => order(name, word), ...more });
  const [isJob, isStopped] = [kind === 'job', state === 'stopped'];
  return {
    Promote: !release.ended && !isStopped && plain('Promote', 'promote', promote(service, source)),
    Run: isJob && !isStopped && plain('Run', 'run', { command: ['job', 'run', name], after: answer => page.setQuery({ run: answer.run }) }),
    Start: isStopped && plain('Start', 'start'),
    'Roll back': rollback(service),
    Scale: !isJob && scale(service),
    Restart: !isJob && !isStopped && plain('Restart', 'restart', { danger: 'All instances are replaced, in batches.' }),
    Stop: !isStopped && plain('Stop', 'stop', { danger: isJob ? 'Its runs end, and none begins until it is started.' : 'All instances end: nobody answers its requests until it is started.' }),
    Remove: plain('Remove', 'remove', {
      danger: 'It is stopped, and forgotten with its releases and its route. This cannot be undone.',
      run: () => del(path`/v1/fleet/services/${name}`), after: () => page.go('/ui/releases'),
    }),
  };
}

export function orderButtons(page, source) {
  const service = source.data;
  const limits = service.may_deploy ? {} : { run: null, danger: null, about: notice('idle', h('strong', 'Not allowed here. '), RIGHT) };
  return service.state !== 'removing' && Object.entries(ordersOf(page, source)).map(([label, action]) =>
    action && actionButton(label, { ...action, ...limits }, ['Promote', 'Run', 'Start'].includes(label) ? 'primary' : ''));
}
