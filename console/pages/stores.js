/* What the pages of queues, keys and the tree share: values that may be any bytes, and commands that carry them. */
import { Refusal } from '../lib/api.js';
import { h, styles } from '../lib/dom.js';
import { bytes as size, quote, words } from '../lib/format.js';
import { t } from '../lib/i18n.js';
import { commandLine, curlLine } from '../lib/parts.js';

await styles('pages/stores.css');

const TEXT_SHOWN = 16_384; /* bytes */
const HEX_SHOWN = 256;
const IN_COMMAND = 2000;
const CARRIAGE_RETURN = 13;

export const encode = text => new TextEncoder().encode(text);
export const fromBase64 = text => Uint8Array.from(atob(text), char => char.charCodeAt(0));
export const toBase64 = bytes => btoa(Array.from(bytes, byte => String.fromCharCode(byte)).join(''));
export const hex = byte => byte.toString(16).padStart(2, '0');

/* null: it is no UTF-8. isCut: its last letter may lack bytes. */
export function decode(bytes, isCut = false) {
  try {
    return new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes, { stream: isCut });
  } catch {
    return null;
  }
}

function readable(bytes, isCut) {
  const text = decode(bytes, isCut);
  return text !== null && !text.includes('\0') ? text : null;
}

/* The beginning of a value, in one line. whole: its size, when these are not all of its bytes. */
export function glimpse(bytes, whole = bytes.length) {
  const text = readable(bytes.subarray(0, 120), whole > 120);
  if (whole === 0 || text === null) return h('span.muted', whole ? t`binary, ${size(whole)}` : t`empty`);
  return h('code', text.replace(/\s+/g, ' '), whole > 120 && '…');
}

/* A value as text, or else in hex; of a large one its beginning. */
export function payload(bytes, whole = bytes.length) {
  if (whole === 0) return h('p.muted', t`The value is empty.`);
  const text = readable(bytes.subarray(0, TEXT_SHOWN), whole > Math.min(bytes.length, TEXT_SHOWN));
  const shown = Math.min(bytes.length, text === null ? HEX_SHOWN : TEXT_SHOWN);
  const said = [text === null && t`Binary data, shown in hex.`, shown < whole && t`Showing the first ${size(shown)} of ${size(whole)}.`].filter(Boolean);
  return h('.payload',
    h('pre', { tabindex: 0, role: 'group', 'aria-label': t`Value` }, text ?? Array.from(bytes.subarray(0, shown), hex).join(' ')),
    said.length > 0 && h('p.muted.small', said.join(' ')));
}

export function download(bytes, name) {
  const href = URL.createObjectURL(new Blob([bytes], { type: 'application/octet-stream' }));
  Object.assign(document.createElement('a'), { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 10_000);
}

/* Returns a value as text for a text area, or null. A text area drops carriage returns, which can be restored only if every line has one. */
export function plainText(bytes) {
  const text = readable(bytes);
  if (!text?.includes('\r')) return text;
  return /[\r\n]/.test(text.replaceAll('\r\n', '')) ? null : text.replaceAll('\r', '');
}

/* The fields of an action that writes a value. A value that is not plain text is edited as base64. */
export function valueFields(label, bytes = new Uint8Array()) {
  const text = plainText(bytes);
  return [
    { name: 'value', label, type: 'textarea', rows: 8, value: text ?? toBase64(bytes) },
    { name: 'base64', label: t`Base64-encoded`, type: 'checkbox', value: text === null },
    ...(text !== null && bytes.includes(CARRIAGE_RETURN) ? [{ name: 'crlf', label: t`Windows line endings (CRLF)`, type: 'checkbox', value: true }] : []),
  ];
}

export function valueOf({ value, base64, crlf }) {
  try {
    return base64 ? fromBase64(value) : encode(crlf ? value.replaceAll('\n', '\r\n') : value);
  } catch {
    throw new Refusal(400, 'bad_input', t`Nothing was written: the value is not valid Base64. Correct the value, or clear the Base64-encoded checkbox.`);
  }
}

/* A command that reads the value from its standard input. */
function fed({ value, base64, crlf }, line) {
  if (crlf || value.length > IN_COMMAND) return `${line} < FILE`;
  return `printf %s ${quote(value)} | ${base64 ? 'base64 -d | ' : ''}${line}`;
}

/* One that ends in the value of valueFields. */
export function withValue(head, name, values) {
  const isWord = !values.base64 && !values.crlf && values.value.length <= IN_COMMAND && !/^(@|-$)/.test(values.value);
  return isWord ? words(head, name, values.value) : fed(values, commandLine(words(head, name, '-')));
}

/* curlLine, with a value as its body. */
export function curl(method, url, values, more = '') {
  const line = curlLine(method, url, values ? `${more} --data-binary @-` : more);
  return values ? fed(values, line) : line;
}

/* In a dialog that edits: somebody else has written since it was opened. Saving fails until the user has seen that. */
export function changedMeanwhile(bytes, accept) {
  return h('.stack',
    h('p', { role: 'status' }, h('strong', t`The value was changed while you were editing.`), ' ', t`Your edits are preserved. The current value is:`),
    payload(bytes),
    h('div', h('button.small', { type: 'button', onclick: accept }, t`Overwrite this value`)));
}

/* For lists that the node gives a page at a time. */
export function pager(page, next) {
  const step = (label, from) => h('a.button.small', { href: page.hrefWith({ from }) }, label);
  return (next || page.query('from')) && h('.pager.flush', page.query('from') && step(t`First`, ''), next && step(t`Next`, next));
}
