/* A key is any bytes. Here it is always held as the API gives it, percent-encoded but for its slashes: so two keys are never one. */
import { href } from '../lib/parts.js';
import { decode, encode, hex } from './stores.js';

const PLAIN = /[\w.~/-]/;
const ofBytes = bytes => Array.from(bytes, byte => (PLAIN.test(String.fromCharCode(byte)) ? String.fromCharCode(byte) : `%${hex(byte).toUpperCase()}`)).join('');
const bytesOf = key => Uint8Array.from(key.split(/(%[\da-f]{2})/i).flatMap((part, i) => (i % 2 ? [parseInt(part.slice(1), 16)] : [...encode(part)])));

export const ofText = text => ofBytes(encode(text));
/* Of what stands in the page's URL, which somebody may have typed. */
export const ofUrl = text => ofBytes(bytesOf(text));

/* null: no word of a shell can say it. */
export function textOf(key) {
  const text = decode(bytesOf(key));
  return text?.includes('\0') ? null : text;
}

/* For people: \xff for what is no letter, and so \\ for a backslash. */
export function nameOf(key) {
  const escaped = char => (char === '\\' ? '\\\\' : `\\x${hex(char.charCodeAt(0))}`);
  const bytes = bytesOf(key);
  const text = decode(bytes);
  return text === null ? String.fromCharCode(...bytes).replace(/[^ -~]|\\/g, escaped) : text.replace(/[\t\n\\]|^ | $/g, escaped);
}

/* As one part of a path, since a browser would resolve a/../b. */
export const inPath = key => key.replaceAll('/', '%2F');

/* Nacos's documents are [PROJECT/]nacos/NAMESPACE/GROUP/DATAID. These folders and keys have a history. */
export const holdsDocuments = folder => /^([^/]*\/)?nacos\//.test(folder);

/* Returns the names by which Nacos clients read a key, or null. */
export function documentOf(key) {
  const [, project, namespace, group, dataId] = /^(?:([^/]*)\/)??nacos\/([^/]*)\/([^/]*)\/(.*[^/])$/.exec(key) ?? [];
  return dataId ? { project, namespace, group, dataId } : null;
}

export const folderOf = key => key.slice(0, key.lastIndexOf('/') + 1);
export const folderHref = prefix => href('keys', '', { prefix });
export const keyHref = key => href('keys', '', { key });
