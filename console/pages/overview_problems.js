/* The table of problems (overview_troubles.js), each with the changes just before it began. */
import { h, styles } from '../lib/dom.js';
import { clock, millis } from '../lib/format.js';
import { t } from '../lib/i18n.js';
import { ago, badge } from '../lib/parts.js';
import { table } from '../lib/table.js';
import { changesBefore } from './overview_changes.js';

await styles('pages/overview.css');

/* Critical problems first; among those the cluster's own, and then the newest. */
const byUrgency = (a, b) => (b.tone === 'bad') - (a.tone === 'bad') || (b.kind === t`Cluster`) - (a.kind === t`Cluster`)
  || Math.round(((millis(b.since) || 0) - (millis(a.since) || 0)) / 2000);

/* changes: the rows of the timeline; more: further options of `table`. */
export function problemTable(page, troubles, changes, more) {
  const problem = ({ what, why, since, to, service }) => [
    to ? h('a', { href: to }, h('strong', what)) : h('strong', what),
    why && h('p.muted.small', why),
    since && changesBefore(changes, since, service),
  ];
  return table(page, {
    id: 'broken', label: 'problems', rows: troubles.toSorted(byUrgency), key: one => one.to + one.what.replace(/[\d,.]+/g, ''), size: 15, ...more,
    columns: [
      { name: 'Component', cell: ({ tone, kind }) => badge(tone, [h('span.unseen', tone === 'bad' ? t`Critical: ` : t`Warning: `), kind]) },
      { name: 'Problem', class: 'rest', cell: problem },
      { name: 'Since', numeric: true, wide: true, class: 'muted', cell: ({ since }) => h('time', clock(since)) },
      { name: 'Duration', numeric: true, cell: ({ since }) => ago(since, '') },
    ],
  });
}
