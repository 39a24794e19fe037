/* Stores each dashboard as a JSON document in one key of the key/value store (ADR 0157). */
import { del, get, Refusal, request } from '../lib/api.js';
import { bytes as size } from '../lib/format.js';
import { t } from '../lib/i18n.js';
import { isDashboard, PANELS_MAX } from './dashboards_format.js';
import { inPath, ofText, textOf } from './keys_names.js';
import { decode, encode, fromBase64 } from './stores.js';

export const PREFIX = 'flotilla/dashboards/';
export const NAME_MAX = 64;

const VALUE_MAX = 512 * 1024; /* of a key, in bytes */
const LISTED_MAX = 1000;

export const keyOf = name => ofText(PREFIX + name);
const urlOf = (name, index) => `/v1/kv/${inPath(keyOf(name))}?cas=${index}`;
const conflict = sentence => new Refusal(409, 'conflict', sentence);

/* Returns { names, isCut }. */
export async function list(_, options) {
  const { keys, next } = await get(`/v1/flotilla/keys?stale&limit=${LISTED_MAX}&prefix=${PREFIX}`, options);
  return { names: keys.filter(row => !row.folder).map(row => textOf(row.key)?.slice(PREFIX.length)).filter(Boolean), isCut: Boolean(next) };
}

function parse(bytes) {
  try {
    const content = JSON.parse(decode(bytes));
    return isDashboard(content) ? content : null;
  } catch {
    return null;
  }
}

/* Returns { index, content }. The content is null if the key does not hold a dashboard. */
export async function load(name, { stale = true, ...options } = {}) {
  const row = await get(`/v1/flotilla/keys/${inPath(keyOf(name))}`, { ...options, query: { stale } });
  return { index: row.modify_index, content: parse(fromBase64(row.value)) };
}

function write(name, index, content) {
  const body = [2, 0].map(indent => encode(JSON.stringify(content, null, indent))).find(bytes => bytes.length <= VALUE_MAX);
  if (!body) throw new Refusal(413, 'too_large', t`Nothing was saved: a dashboard can have at most ${size(VALUE_MAX)}. Split it into several dashboards.`);
  return request('PUT', urlOf(name, index), { body });
}

export async function create(name, content = { panels: [] }) {
  if (!/^[^/]+$/.test(name)) throw new Refusal(400, 'bad_input', t`A dashboard needs a name without slashes.`);
  if (!await write(name, 0, content)) throw conflict(t`A dashboard with this name already exists.`);
}

export async function remove(name, index) {
  if (!await del(urlOf(name, index))) throw conflict(t`Nothing was deleted: the dashboard was changed after you opened this dialog.`);
}

/* Saves change(panels, position). `seen` is { panel, position } as the user saw them, or undefined for a new panel, and `position` is
 * that panel's current place. Concurrent changes to other panels are kept. */
export async function changePanels(name, seen, change) {
  const { index, content } = await load(name, { stale: false });
  const isSeen = panel => JSON.stringify(panel) === JSON.stringify(seen?.panel);
  /* A dashboard can have equal panels. */
  const position = isSeen(content?.panels[seen?.position]) ? seen?.position : content?.panels.findIndex(isSeen);
  if (!content || (seen !== undefined && position < 0)) throw conflict(t`Nothing was saved: someone else changed or removed this panel after you opened it.`);
  const panels = change(content.panels, position);
  if (panels.length > Math.max(PANELS_MAX, content.panels.length)) throw new Refusal(413, 'too_large', t`A dashboard can have at most ${PANELS_MAX} panels.`);
  if (!await write(name, index, { ...content, panels })) throw conflict(t`Nothing was saved: the dashboard was changed at the same moment. Try again.`);
}
