// The shop's page. build.py puts a hash into this file's name.
const EDITION = 1;
const euros = new Intl.NumberFormat('en', { style: 'currency', currency: 'EUR' });
const sleep = (ms) => new Promise((wake) => setTimeout(wake, ms));

function element(tag, ...children) {
  const made = document.createElement(tag);
  made.append(...children);
  return made;
}

// Until it is answered; what is in the way is shown meanwhile.
async function insist(path, options, show) {
  for (;; await sleep(1000)) {
    try {
      const answer = await fetch(`/shop/${path}`, options);
      if (answer.ok) return await answer.json();
      show(`${answer.status} ${await answer.text()}`);
    } catch (trouble) {
      show(trouble.message);
    }
  }
}

const list = (id, texts) => document.getElementById(id).replaceChildren(...texts.map((text) => element('li', text)));

async function buy(item) {
  const line = element('li', `${item}: placing the order`);
  document.getElementById('orders').prepend(line);
  const name = `web-${Math.random().toString(36).slice(2)}`;
  const taken = await insist(`orders/${name}`, { method: 'PUT', body: JSON.stringify({ item }) }, (why) => (line.textContent = `${item}: retrying after an error: ${why}`));
  line.textContent = `${item}: order ${taken.number}, accepted by ${taken.by} (release ${taken.release})`;
}

function card({ item, cents, left }) {
  const button = Object.assign(element('button', left ? `Buy ${item}` : 'Sold out'), { disabled: !left, onclick: () => buy(item) });
  return element('li', element('b', item), euros.format(cents / 100), element('small', `${left} in stock`), button);
}

async function logIn() {
  const show = (text) => (document.getElementById('account').textContent = text);
  const login = await fetch('/shop/login', { method: 'POST', body: JSON.stringify({ name: 'guest' }) });
  if (!login.ok) return show(await login.text());
  const account = await insist('account', { headers: { Authorization: `Bearer ${(await login.json()).token}` } }, show);
  return show(`Logged in as ${account.name}, according to ${account.by} (release ${account.release})`);
}

document.getElementById('login').onclick = logIn;
document.getElementById('edition').textContent = `Edition ${EDITION} of this page`;
const items = await insist('catalog', {}, (why) => list('items', [why]));
document.getElementById('items').replaceChildren(...items.map(card));
for (;; await sleep(2000)) list('calls', await insist('calls', {}, (why) => list('calls', [why])));
