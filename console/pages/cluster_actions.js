/* What can be done to members, data groups and settings: actions for lib/action.js. */
import { del, path, put } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { words } from '../lib/format.js';
import { consoleAt, nameOf } from '../lib/nodes.js';

const choices = members => Object.fromEntries(members.map(member => [member.id, nameOf(member)]));

/* Only the leader can hand over, and a page talks to its own node only. */
export function transfer(member, status) {
  const action = { title: `Let ${nameOf(member)} lead`, command: ['members', 'transfer', member.id] };
  if (status.role === 'leader') {
    return { ...action, about: 'No request fails by it.', run: () => put('/v1/flotilla/leader', { node: member.id }), done: 'The transfer has begun' };
  }
  const leader = status.members.find(one => one.leader);
  const there = leader && consoleAt(leader);
  return { ...action, about: ['Only the leader can hand over. Use the command', there && [', or ', h('a', { href: there }, `the console of ${leader.name}`)], '.'] };
}

export const promote = member => ({
  title: `Promote ${nameOf(member)}`, about: 'It gets a vote when it has caught up.', command: ['members', 'promote', member.id],
  run: () => put(`/v1/flotilla/members/${member.id}`, { wish: 'voter' }), done: `${nameOf(member)} shall vote`,
});

export const demote = member => ({
  title: `Demote ${nameOf(member)}`, about: 'It keeps the data and serves, without a vote. Fewer voters bear fewer failures.',
  command: ['members', 'demote', member.id],
  run: () => put(`/v1/flotilla/members/${member.id}`, { wish: 'worker' }), done: `${nameOf(member)} shall be a worker`,
});

export const remove = member => ({
  title: `Remove ${nameOf(member)}`, command: ['members', 'remove', member.id],
  danger: 'It leaves the cluster and serves no more. Its replicas and instances go to the other nodes.',
  run: () => del(`/v1/flotilla/members/${member.id}`), done: `${nameOf(member)} shall leave`,
});

export const drain = member => ({
  title: `Drain ${nameOf(member)}`, about: 'Its deployed instances move to other nodes, and it takes no new ones.',
  command: ['drain', member.id], run: () => put(`/v1/fleet/nodes/${member.id}/drain`), done: `${nameOf(member)} is being drained`,
});

export const undrain = member => ({
  title: `Undrain ${nameOf(member)}`, about: 'It takes deployed instances again.',
  command: ['drain', member.id, '--undo'], run: () => del(`/v1/fleet/nodes/${member.id}/drain`),
});

export function leadGroup(group, members) {
  const replicas = members.filter(member => group.replicas.includes(member.id) && member.id !== group.leader);
  return replicas.length > 0 && {
    title: `Choose the leader of group ${group.id}`, fields: [{ name: 'node', label: 'Node', options: choices(replicas) }],
    command: ({ node }) => ['groups', 'lead', group.id, node],
    run: ({ node }) => put(`/v1/flotilla/groups/${group.id}`, { leader: Number(node) }),
  };
}

export function set({ name, value, help, min, max }) {
  const isNumber = min !== undefined;
  const given = values => (isNumber ? Number(values.value) : values.value);
  return {
    title: `Set ${name}`, about: help,
    fields: [{ name: 'value', label: 'Value', value, ...(isNumber && { type: 'number', required: true, min, max, help: `From ${min} to ${max}.` }) }],
    command: values => words(['settings', 'set'], name, given(values)),
    run: values => put(path`/v1/flotilla/settings/${name}`, { value: given(values) }),
  };
}

export const reset = ({ name, default: value }) => ({
  title: `Reset ${name}`, about: `It is ${value === '' ? 'empty' : value} again.`, command: ['settings', 'reset', name],
  run: () => del(path`/v1/flotilla/settings/${name}`),
});
