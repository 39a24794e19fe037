/* Access control: tokens, policies and roles, through Consul's ACL API. */
import { actionButton } from '../lib/action.js';
import { h } from '../lib/dom.js';
import { clock } from '../lib/format.js';
import { t } from '../lib/i18n.js';
import { ago, card, empty, heading, show, tabs, tags } from '../lib/parts.js';
import { table } from '../lib/table.js';
import * as actions from './access_actions.js';

const POLL_MS = 5000; /* the change feed has no topic for ACLs */

const grantsOf = item => [
  ...actions.namesOf(item.Policies),
  ...actions.namesOf(item.Roles).map(name => t`role ${name}`),
  ...(item.ServiceIdentities ?? []).map(one => t`service ${one.ServiceName}`),
  ...(item.NodeIdentities ?? []).map(one => t`node ${one.NodeName}`),
  ...(item.TemplatedPolicies ?? []).map(one => one.TemplateName),
];
const described = item => [h('strong', item.Name), h('p.muted.small', item.Description)];
const editButton = action => actionButton(t`Edit`, action, 'small');
const deleteButton = action => actionButton(t`Delete`, action, 'small');

const tokens = (page, rows, known) => table(page, {
  label: 'tokens', rows, key: row => row.AccessorID, filter: row => [row.AccessorID, row.Description, row.Owner, row.LastUsedFrom, ...grantsOf(row)].join(' '), order: '-created',
  columns: [
    { name: 'Token', cell: row => [h('strong', row.Description), row.Owner && h('p.small', row.Owner), h('p.muted.small.mono', { class: row.Description && 'wide' }, row.AccessorID)], sort: row => row.Description },
    { name: 'Permissions', cell: row => tags(grantsOf(row)) },
    { name: 'Created', wide: true, cell: row => [ago(row.CreateTime), row.CreatedBy && h('p.muted.small', t`by ${row.CreatedBy}`)], sort: row => row.CreateIndex },
    { name: 'Last used', wide: true, cell: row => [ago(row.LastUsedTime), h('p.muted.small.mono', row.LastUsedFrom)], sort: row => row.LastUsedTime ?? '' },
    { name: 'Expires', wide: true, cell: row => clock(row.ExpirationTime), sort: row => row.ExpirationTime ?? '' },
    { name: 'Actions', unnamed: true, class: 'actions', cell: row =>
      [editButton(actions.editToken(row, known)), row.AccessorID !== actions.ANONYMOUS && deleteButton(actions.deleteToken(row))] },
  ],
});

const policies = (page, rows) => table(page, {
  label: 'policies', rows, key: row => row.ID, filter: row => `${row.Name} ${row.Description}`, order: 'policy',
  columns: [
    { name: 'Policy', class: 'rest', cell: described, sort: row => row.Name },
    { name: 'Actions', unnamed: true, class: 'actions', cell: row => [
      h('button.small', { type: 'button', 'aria-label': t`Rules of ${row.Name}`, onclick: () => actions.openPolicy(page, row) }, t`Rules`),
      !actions.isBuiltIn(row) && deleteButton(actions.deletePolicy(row)),
    ] },
  ],
});

const roles = (page, rows, known) => table(page, {
  label: 'roles', rows, key: row => row.ID, filter: row => [row.Name, row.Description, ...grantsOf(row)].join(' '), order: 'role',
  columns: [
    { name: 'Role', cell: described, sort: row => row.Name },
    { name: 'Permissions', cell: row => tags(grantsOf(row)) },
    { name: 'Actions', unnamed: true, class: 'actions', cell: row => [editButton(actions.editRole(row, known)), deleteButton(actions.deleteRole(row))] },
  ],
});

export default function (page) {
  const isEnabled = () => page.status.data?.asks_for_tokens;
  const tab = () => (['policies', 'roles'].includes(page.query('tab')) ? page.query('tab') : 'tokens');
  const list = (name, isWanted = () => true) => page.watch(() => isEnabled() && isWanted() && `/v1/acl/${name}?stale&usage`, { every: POLL_MS });
  const sources = { tokens: list('tokens', () => tab() === 'tokens'), policies: list('policies'), roles: list('roles') };
  return () => {
    const known = { policies: sources.policies.data ?? [], roles: sources.roles.data ?? [] };
    const [draw, add] = { tokens: [tokens, actions.addToken], policies: [policies, actions.addPolicy], roles: [roles, actions.addRole] }[tab()];
    const action = Object.values(sources).every(source => source.data || (source === sources.tokens && tab() !== 'tokens')) && add(known);
    return [
      heading(t`Access control`, { actions: action && actionButton(action.title, action, 'primary') }),
      show(page.status, () => (isEnabled() ? [
        tabs(page, 'tab', { '': t`Tokens`, policies: t`Policies`, roles: t`Roles` }),
        card(null, show(sources[tab()], rows => draw(page, rows, known))),
      ] : card(null, empty(t`ACLs are disabled, so every client can do everything except deploy. To enable ACLs and create the first token:`,
        ['access', 'init', '--save', 'root.token'])))),
    ];
  };
}
