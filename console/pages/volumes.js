/* The volumes of deployed services, with their nodes and users. */
import { actionButton } from '../lib/action.js';
import { del, path } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { t } from '../lib/i18n.js';
import { ago, badge, card, empty, heading, link, show } from '../lib/parts.js';
import { write } from '../lib/permissions.js';
import { table } from '../lib/table.js';
import { backUpNowButton, backupButtons } from './volumes_backups.js';

const STATES = {
  ready: ['ok', t`ready`], detached: ['warn', t`detached`], creating: ['busy', t`creating`], copying: ['busy', t`copying`],
  node_unreachable: ['bad', t`node unreachable`], node_removed: ['bad', t`node removed`],
};

const users = ({ services }) => (services.length === 0 ? h('span.muted', t`unused`)
  : services.map(({ name, enabled }) => h('div', link(name, 'releases', name), !enabled && [' ', badge('idle', t`stopped`)])));

const VERIFICATIONS = { passed: ['ok', t`verified`], failed: ['bad', t`verification failed`], not_verified: ['warn', t`not verified`] };

const lastBackup = ({ backup }) => {
  if (!backup || backup.state === 'skipped') return backup && h('span.muted', t`no backup needed`);
  if (!backup.time || backup.state === 'node_removed') return badge('warn', t`no backup`);
  return [
    h('div', ago(backup.time), ' ', h('span.muted', backup.where)),
    backup.consistent ? badge('ok', t`consistent`) : badge('warn', t`may be inconsistent`),
    backup.state === 'same_node' && [' ', badge('warn', t`no second copy`)],
    backup.verification && [' ', badge(...VERIFICATIONS[backup.verification.result] ?? ['idle', backup.verification.result])],
  ];
};

const exportAction = ({ name }) => ({
  title: t`Export volume ${name}`, about: t`Run this command where you want to keep the archive. The command stops the volume’s services during the backup.`,
  command: ['volume', 'backup', name, `${name}.tar`, '--stop'],
});

const deleteAction = ({ name, service }) => ({
  title: t`Delete volume ${name}`, danger: t`All data in the volume will be permanently deleted. Stop or remove its services first.`,
  command: ['volume', 'rm', name],
  needs: write('fleet'), run: () => del(service ? path`/v1/fleet/volumes/${service}/${name}` : path`/v1/fleet/volumes/${name}`),
});

export default function (page) {
  const source = page.watch('/v1/fleet/volumes?stale', { topics: ['fleet', 'cluster'] });
  return () => [
    heading(t`Volumes`, {
      about: t`A volume is a directory on one node. Volumes are not replicated, so each one needs a backup.`,
      actions: source.data?.volumes.length > 0 && backUpNowButton({ page, listing: source.data }),
    }),
    card(null, show(source, ({ volumes, anonymous_volumes: anonymous = [] }) => table(page, {
      label: 'volumes', rows: [...volumes, ...anonymous], key: row => row.name, filter: row => [row.name, row.node, ...row.services.map(one => one.name)].join(' '),
      empty: empty(t`No volumes yet. To create a volume, add "volumes: [NAME]" to a service file and deploy it.`),
      columns: [
        { name: 'Volume', cell: row => [h('strong', row.name), row.path && h('div.muted', `${row.instance}:${row.path}`)], sort: row => row.name },
        { name: 'State', cell: row => badge(...STATES[row.state] ?? ['idle', row.state]), sort: row => row.state },
        { name: 'Node', cell: row => link(row.node || row.node_id, 'cluster', row.node_id), sort: row => row.node },
        { name: 'Services', cell: users },
        { name: 'Last backup', cell: lastBackup, sort: row => row.backup?.time ?? '' },
        { name: 'Created', wide: true, cell: row => row.made && ago(row.made), sort: row => row.made ?? '' },
        { name: 'Actions', unnamed: true, class: 'actions', cell: row => [
          !row.path && backupButtons({ page, listing: source.data }, row),
          actionButton(t`Export`, exportAction(row), 'small'), actionButton(t`Delete`, deleteAction(row), 'small'),
        ] },
      ],
    }))),
  ];
}
