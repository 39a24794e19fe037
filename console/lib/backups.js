/* Runs a verb of "flotilla backups" on a node, through a tunnel (docs/internals/transfers.md). */
import { Refusal, get, path, request } from './api.js';
import { t } from './i18n.js';

/* The frames of src/fleet/io/shim/exec.h. */
const HEAD_BYTES = 5;
const EXIT = 5;
const NO_RESTIC = 127;
const SILENCE_MS = 24 * 3600 * 1000; /* a verb prints nothing while it waits for another */

async function keepOpen(url, signal) {
  try {
    for (;;) await get(url, { query: { watch: true }, as: 'bytes', signal });
  } catch {
    /* The verb has ended, or the read reports the failure. */
  }
}

/* Passes the output to `print`, and returns { code, message }, or null if the stream ends early. */
async function readFrames(url, print) {
  const decoder = new TextDecoder();
  let pending = new Uint8Array();
  for (let offset = 0; ;) {
    const piece = await get(url, { query: { offset }, as: 'bytes', timeout: SILENCE_MS });
    if (piece.length === 0) return null;
    offset += piece.length;
    pending = Uint8Array.from([...pending, ...piece]);
    while (pending.length >= HEAD_BYTES) {
      const end = HEAD_BYTES + new DataView(pending.buffer, pending.byteOffset).getUint32(1, true);
      if (pending.length < end) break;
      const body = pending.subarray(HEAD_BYTES, end);
      if (pending[0] === EXIT) return { code: body[0], message: decoder.decode(body.subarray(1)) };
      print(decoder.decode(body, { stream: true }));
      pending = pending.subarray(end);
    }
  }
}

/* `volumes` are the names of the volumes that the verb may use. `flags` have the form --NAME=VALUE. The verb continues on its node if
 * the tab is closed. Throws a Refusal unless the verb succeeds. */
export async function runBackupVerb({ node, volumes, verb, flags, names }, print) {
  const body = [volumes.join(), verb, '', ...flags, '--', ...names].map(arg => `${arg}\0`).join('');
  const { tunnel } = await request('POST', path`/v1/fleet/tunnels/${node}/backup-granted`, { body });
  const url = path`/v1/fleet/tunnels/${node}/${tunnel}`;
  const watching = new AbortController();
  keepOpen(url, watching.signal);
  const result = await readFrames(url, print).catch(() => null);
  watching.abort(); /* closes the tunnel */
  if (!result) throw new Refusal(502, '', t`The connection ended before the command did. The command continues unless its node has stopped.`);
  if (result.code === NO_RESTIC) throw new Refusal(500, '', t`restic is not installed on the leader.`);
  if (result.code !== 0) throw new Refusal(500, '', result.message || t`The command has failed. Its output has the cause.`);
}
