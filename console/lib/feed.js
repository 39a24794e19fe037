/* Sources: answers of the API that keep themselves fresh. A tab holds one long poll for the topics of all its sources,
 * and asks nothing while it is hidden. The cursor is always older than what a source has read, so no change is missed. */
import { get, Refusal } from './api.js';
import { redraw } from './dom.js';

const PAUSE_MS = 500; /* between two readings of one source */
const RETRY_MS = 2000;
const BLIND_MS = 5000; /* between readings of what the feed does not tell this token */

const sources = new Set();
let cursor = '';
let poll = { topics: '', abort: new AbortController() };

const pause = ms => new Promise(done => setTimeout(done, ms));

class Source {
  data; /* the last answer; undefined: none yet */
  error = null; /* the Refusal of the last reading; data may still be there, and is stale then */
  time = 0; /* of data */
  #what;
  #options;
  #key;
  #abort;
  #timer;
  #isReading = false;
  #isDue = false;
  #notBefore = 0;

  constructor(what, options) {
    this.#what = what;
    this.#options = options;
    this.topics = options.topics ?? [];
  }

  /* Begins anew when the page asks for something else now. */
  follow() {
    const key = (typeof this.#what === 'function' ? this.#what() : this.#what) || null;
    if (JSON.stringify(key) === JSON.stringify(this.#key)) return;
    this.stop();
    this.#key = key;
    this.#abort = new AbortController();
    this.#isReading = false;
    this.#notBefore = 0;
    this.error = null;
    if (!this.#options.keep || key === null) this.data = undefined;
    this.reload();
  }

  reload() {
    this.#isDue = true;
    if (this.#isReading || !this.#key || this.#abort.signal.aborted || document.hidden) return;
    clearTimeout(this.#timer);
    const wait = this.#notBefore - performance.now();
    if (wait > 0) this.#timer = setTimeout(() => this.reload(), wait);
    else this.#read(this.#abort.signal);
  }

  resume() {
    if (this.#isDue) this.reload();
  }

  stop() {
    this.#abort?.abort();
    clearTimeout(this.#timer);
  }

  async #read(signal) {
    const { read = get, every, ...options } = this.#options;
    const began = performance.now();
    this.#isReading = true;
    this.#isDue = false;
    let outcome;
    try {
      outcome = { data: await read(this.#key, { ...options, signal }), error: null, time: Date.now() };
    } catch (error) {
      if (!(error instanceof Refusal)) reportError(error);
      /* What is gone or forbidden is not shown as if it were only old. */
      outcome = [401, 403, 404].includes(error.status) ? { error, data: undefined } : { error };
    }
    if (signal.aborted) return;
    Object.assign(this, outcome);
    this.#isReading = false;
    /* What takes long to read is read less often. */
    this.#notBefore = performance.now() + Math.min(Math.max(PAUSE_MS, performance.now() - began), RETRY_MS);
    const mayPass = this.error && !(this.error.status >= 400 && this.error.status < 429);
    const next = mayPass ? RETRY_MS : typeof every === 'function' ? every() : every;
    if (this.#isDue) this.reload();
    else if (next) this.#timer = setTimeout(() => this.reload(), next);
    redraw();
  }
}

async function listen({ topics, abort: { signal } }) {
  let denied = null; /* topics of which the token may not read all: the feed is silent on them */
  let asked = performance.now();
  while (!signal.aborted) {
    let changed = topics.split(',');
    let wait = PAUSE_MS / 2;
    try {
      const query = { topics, after: cursor, wait: denied?.length === 0 ? '50s' : `${BLIND_MS}ms` };
      const answer = await get('/v1/flotilla/feed', { query, signal, timeout: 60_000 });
      if (signal.aborted) return;
      ({ cursor, changed, denied = [] } = answer);
      if (performance.now() - asked >= BLIND_MS) {
        asked = performance.now();
        changed.push(...denied);
      }
    } catch {
      if (signal.aborted) return;
      /* Without the feed anything may have changed; the sources will tell what is wrong. */
      wait = RETRY_MS;
    }
    for (const source of sources) if (source.topics.some(topic => changed.includes(topic))) source.reload();
    await pause(wait);
  }
}

/* Before each drawing: sources follow what their pages ask for, and the poll follows the sources. */
export function tend() {
  for (const source of sources) source.follow();
  const topics = document.hidden ? '' : [...new Set([...sources].flatMap(source => source.topics))].sort().join(',');
  if (topics === poll.topics) return;
  poll.abort.abort();
  poll = { topics, abort: new AbortController() };
  if (topics) listen(poll);
}

/* See page.watch in ../README.md. It begins with the next drawing and ends with the signal. */
export function watch(what, options, signal) {
  const source = new Source(what, options);
  if (signal?.aborted) return source;
  sources.add(source);
  signal?.addEventListener('abort', () => {
    source.stop();
    sources.delete(source);
  });
  redraw();
  return source;
}

export function reloadAll() {
  for (const source of sources) source.reload();
}

document.addEventListener('visibilitychange', () => {
  tend();
  for (const source of sources) source.resume();
});
