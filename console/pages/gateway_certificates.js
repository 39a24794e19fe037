/* The gateway's stored certificates, with their expiry and renewal state. */
import { h } from '../lib/dom.js';
import { localTime } from '../lib/format.js';
import { badge, card, empty, show } from '../lib/parts.js';
import { table } from '../lib/table.js';

const TONES = { valid: 'ok', pending: 'idle', expiring: 'warn', expired: 'bad' };
const date = time => (time ? h('time', localTime(time).replace('T', ' ')) : '–');

export default function (page, isShown) {
  const source = page.watch(() => (isShown() ? '/v1/flotilla/certificates?stale' : null), { every: 5000 });
  return () => card(null, show(source, data => table(page, {
    label: 'certificates', rows: data.certificates, key: row => row.name, filter: row => row.name,
    empty: empty('No certificates yet. Add a "certificates" section to the gateway file, or store your own:', ['certificate', 'set', '--help']),
    columns: [
      { name: 'Name', cell: row => row.name, sort: row => row.name },
      { name: 'Origin', cell: row => (row.origin === 'acme' ? 'ACME' : 'manual') },
      { name: 'State', cell: row => badge(TONES[row.state], row.state) },
      { name: 'Expires', cell: row => date(row.not_after), sort: row => row.not_after ?? '' },
      { name: 'Next order', cell: row => date(row.next_try) },
      { name: 'Error', class: 'rest', cell: row => [row.reason && [h('code.reason', row.reason), ' '], row.error] },
    ],
  })));
}
