/* A card with the latest log lines of a service. */
import { get } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { clock } from '../lib/format.js';
import { t } from '../lib/i18n.js';
import { linesOf, LOKI, QUERY_MS } from '../lib/lines.js';
import { card, link, show } from '../lib/parts.js';

const LINES_SHOWN = 10;
const RELOAD_MS = 10_000;

/* wanted() returns { query, since } or null. Any further field of it reloads the lines when it changes. */
export const watchLines = (page, wanted) => page.watch(wanted, {
  every: RELOAD_MS, keep: true,
  read: async ({ query, since }, { signal }) =>
    linesOf((await get(`${LOKI}/query_range`, { query: { query, since, limit: LINES_SHOWN }, signal, timeout: QUERY_MS })).data.result),
});

export const linesCard = (title, source, { query, since }) => card({ title, actions: link(t`View all logs`, 'logs', '', { query, since }) },
  show(source, rows => (rows.length === 0 ? h('p.muted', t`No logs in this time range.`)
    : h('pre.output', rows.toReversed().map(line => h('div', h('span.muted', `${clock(line.ms)} ${line.labels.instance ?? ''} `), line.text.slice(0, 1000)))))));
