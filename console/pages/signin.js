/* The screen that replaces the frame while a person signs in: with an invitation, a password or an OpenID Connect provider (ADR 0222). */
import { PLAIN_HTTP } from '../lib/action.js';
import { get, path, post, Refusal, session, setSession } from '../lib/api.js';
import { h, redraw } from '../lib/dom.js';
import { t } from '../lib/i18n.js';
import { card, command, notice } from '../lib/parts.js';
import { ASKS_FOR_ACCOUNT } from '../lib/signin.js';

const SIGN_IN = '/v1/flotilla/sign-in';
/* The sign-in that this tab has begun at a provider: { provider, state, verifier, target }. */
const PENDING = 'flotilla.sign-in';

let isStarted = false;
let isBusy = false;
let failure = '';
let providers = [];
/** @type {{ name: string, password: string, token: string } | null} */
let accepted = null; /* the response to an accepted invitation, with the new password */
/** @type {Promise<void> | null} */
let sessionReplaced = null; /* settles when the session before that invitation has ended */

/* An expired session must not be sent along. */
const send = (url, body) => post(url, body, { secret: '' });
/* Signing in returns to the page that the user wanted. */
const target = () => (location.pathname === '/ui/signin' ? '/ui/' : location.pathname + location.search);

/* An earlier session of this browser would otherwise stay valid. If ending it fails, it expires. */
async function replaceSession(token) {
  const earlier = session();
  setSession(token);
  if (earlier) await post('/v1/acl/logout', undefined, { secret: earlier }).catch(() => {});
}

async function enter(token, url) {
  await replaceSession(token);
  location.replace(url);
}

async function attempt(step) {
  if (isBusy) return;
  [isBusy, failure] = [true, ''];
  try {
    await step();
  } catch (error) {
    if (error instanceof Refusal) failure = error.message;
    else reportError(error);
  }
  isBusy = false;
  redraw();
}

const form = (step, ...children) => h('form.stack', {
  onsubmit: event => {
    event.preventDefault();
    attempt(() => step(Object.fromEntries(new FormData(event.target))));
  },
}, children);
const field = (label, attributes) => h('label.field', h('span', label), h('input', { required: true, spellcheck: 'false', autocapitalize: 'none', ...attributes }));
const submitButton = label => h('button.primary', { type: 'submit', 'aria-disabled': isBusy }, label);

async function leaveForProvider(provider) {
  const { url, state, verifier } = await send(SIGN_IN + path`/providers/${provider}`, {});
  sessionStorage.setItem(PENDING, JSON.stringify({ provider, state, verifier, target: target() }));
  location.assign(localStorage.getItem(ASKS_FOR_ACCOUNT) ? `${url}&prompt=login` : url);
}

/* Only the tab that has begun a sign-in knows its state, so another site cannot sign the user in as someone else. */
async function returnFromProvider(response) {
  const pending = JSON.parse(sessionStorage.getItem(PENDING) ?? 'null');
  sessionStorage.removeItem(PENDING);
  history.replaceState(null, '', '/ui/signin');
  if (pending?.state !== response.get('state')) throw new Refusal(403, 'sign_in_failed', t`This sign-in was not started in this tab. Try again.`);
  if (!response.get('code')) {
    throw new Refusal(403, 'sign_in_failed', t`The provider has rejected the sign-in: ${response.get('error_description') ?? response.get('error')}`);
  }
  localStorage.setItem(ASKS_FOR_ACCOUNT, 'yes'); /* stays if the cluster rejects this account */
  const { token } = await send(SIGN_IN + path`/providers/${pending.provider}`, { code: response.get('code'), verifier: pending.verifier });
  localStorage.removeItem(ASKS_FOR_ACCOUNT);
  await enter(token, pending.target);
}

function start() {
  const query = new URLSearchParams(location.search);
  isStarted = true;
  if (location.pathname === '/ui/signin' && query.has('state')) attempt(() => returnFromProvider(query));
  get(`${SIGN_IN}/providers`, { secret: '' }).then(list => { providers = list.providers; }, error => { failure = error.message; });
}

const passwordForm = () => [
  h('h1', t`Sign in`),
  session() && location.pathname !== '/ui/signin' && notice('busy', t`Your session has ended.`),
  providers.map(({ name, label }) => h('button', { type: 'button', 'aria-disabled': isBusy, onclick: () => attempt(() => leaveForProvider(name)) }, t`Continue with ${label}`)),
  form(async ({ name, password }) => enter((await send(SIGN_IN, { name: name.trim().toLowerCase(), password: password.trim() })).token, target()),
    field(t`Name`, { name: 'name', autocomplete: 'username' }),
    field(t`Password`, { name: 'password', type: 'password', autocomplete: 'current-password' }),
    submitButton(t`Sign in`)),
  h('p.muted.small', t`If you have no password or have lost it, ask an admin for a new link.`),
];

/* A link preview only loads the page, so the invitation is used by a click. */
const invitationForm = (name, invitation) => [
  h('h1', t`You are invited`),
  h('p', t`This link signs you in as ${h('strong', name)}. It works once.`),
  form(async () => {
    const response = await send(SIGN_IN, { name, invitation });
    accepted = response;
    history.replaceState(null, '', '/ui/signin');
    /* The next form appears at once, and would ignore a click while this one is still busy. */
    sessionReplaced = replaceSession(response.token);
  }, submitButton(t`Accept the invitation`)),
  h('a.small', { href: '/ui/signin' }, t`Sign in with a password`),
];

/* The browser offers to save the fields of a submitted form. */
const newPasswordForm = account => [
  h('h1', t`Save your password`),
  h('p', t`You need this password when your session ends, and on other devices. It cannot be shown again.`),
  command(account.password),
  form(async ({ password }) => {
    if (password !== account.password) throw new Refusal(400, 'bad_input', t`You cannot choose the password. Use the one that is shown above.`);
    await sessionReplaced;
    location.replace('/ui/');
  },
    field(t`Name`, { name: 'name', autocomplete: 'username', value: account.name }),
    field(t`Password`, { name: 'password', type: 'password', autocomplete: 'new-password', value: account.password }),
    submitButton(t`I have saved the password`)),
];

/* `footer` is shown below the form. */
export default function signInScreen(footer) {
  if (!isStarted) start();
  const link = new URLSearchParams(location.hash.slice(1));
  const step = accepted ? newPasswordForm(accepted) : link.has('invitation') ? invitationForm(link.get('name'), link.get('invitation')) : passwordForm();
  return h('main.signin', { id: 'main', tabindex: -1 },
    h('span.brand', h('img', { src: '/ui/icon.svg', alt: '', width: 24, height: 24 }), 'Flotilla'),
    card(null, h('.stack', { key: `${Boolean(accepted)}/${link.has('invitation')}` },
      step, PLAIN_HTTP && notice('warn', PLAIN_HTTP), failure && notice('bad', failure))),
    footer);
}
