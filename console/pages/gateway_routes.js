/* The gateway's configuration: its routes, and the versions that it has had. */
import { actionButton } from '../lib/action.js';
import { del, path, put, Refusal } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { count, flag, percent, words } from '../lib/format.js';
import { ago, badge, card, empty, href, link, show, tags } from '../lib/parts.js';
import { table } from '../lib/table.js';

const FLEET = 'fleet:';
const PLAIN = ['id', 'match', 'to', 'created', 'changed', 'refused']; /* what has a column */

const placesOf = route => [route.match ?? []].flat();
const versionOf = route => (route.id.startsWith(FLEET) ? null : route.changed); /* a deployed service's is in none */
const servicesOf = ({ to = {} }) => (typeof to === 'string' ? [[to, 1]] : Object.entries(to));

function targets(route) {
  if (route.refused) return [badge('bad', 'refused'), ' ', route.refused];
  const services = servicesOf(route);
  const weights = services.reduce((sum, [, weight]) => sum + weight, 0);
  if (services.length === 0) return 'a redirect';
  return services.map(([name, weight]) => h('div', link(name, 'services', name), services.length > 1 && ` ${percent(weight / weights)}`));
}

function settings(route) {
  const more = Object.entries(route).filter(([name]) => !PLAIN.includes(name));
  return more.length > 0 && h('details', h('summary', more.map(([name]) => name).join(', ')), h('pre', JSON.stringify(Object.fromEntries(more), null, 2)));
}

/* The route that `flotilla route add` makes of these flags. */
function routeOf({ host, path: prefix, service }) {
  if (!(prefix || '/').startsWith('/')) throw new Refusal(400, 'bad_input', 'a path begins with "/"');
  const below = prefix.replace(/\/\*?$/, '');
  const match = (host || '*').split(',').map(one => `${one === '*' ? '' : one}${below}/*`);
  if (!/[=,]/.test(service)) return { match, to: service };
  const weights = service.split(',').map(one => one.match(/^\s*([^=\s]+)\s*(?:=\s*(\d+)%?)?\s*$/));
  if (weights.includes(null)) throw new Refusal(400, 'bad_input', 'several services are such as orders=90,orders-v2=10');
  return { match, to: Object.fromEntries(weights.map(([, name, weight = 1]) => [name, Number(weight)])) };
}

function addAction(known) {
  return {
    title: 'Add a route', verb: 'Add',
    fields: [
      { name: 'id', label: 'Name', required: true, placeholder: 'cart' },
      { name: 'host', label: 'Host', placeholder: '*', help: 'shop.example.com, *.example.com, or * for every host.' },
      { name: 'path', label: 'Path', placeholder: '/', help: 'The route is for this path and all below it.' },
      { name: 'service', label: 'Service', required: true, help: 'Or several with weights: cart=90,cart-next=10.' },
    ],
    danger: ({ id }) => known().some(route => route.id === id) && `There is a route ${id}: it is replaced, with all that is set of it.`,
    command: values => ['route', 'add', ...['id', 'host', 'path', 'service'].flatMap(name => flag(name, values[name]))],
    run: async values => put(path`/v1/flotilla/routes/${values.id}`, routeOf(values)),
    done: ({ version }, { id }) => `Route ${id} is in force, as version ${version}`,
  };
}

function routeActions(route) {
  const { id } = route;
  const url = placesOf(route)[0]?.replace(/^\*/, 'www').replace(/\*$/, '');
  return [
    h('a.button.small', { href: href('gateway', '', { tab: 'explain', method: [route.methods ?? []].flat()[0], url }), 'aria-label': `Explain route ${id}` }, 'Explain'),
    id.startsWith(FLEET) ? h('a.button.small', { href: href('releases', id.slice(FLEET.length)) }, 'Release') : actionButton('Remove', {
      title: `Remove route ${id}`, danger: 'Its requests go to a broader route, or get 404. Going back to the version before brings it again.',
      command: words(['route', 'rm'], id), run: () => del(path`/v1/flotilla/routes/${id}`),
    }, 'small'),
  ];
}

export function routes(page, isShown) {
  const source = page.watch(() => isShown() && '/v1/flotilla/routes?stale', { topics: ['routes', 'fleet'] });
  const add = actionButton('Add a route', addAction(() => source.data?.routes ?? []), 'primary');
  return () => card(null, show(source, data => table(page, {
    label: 'routes', rows: data.routes, key: route => route.id, tools: [h('span.grow'), add],
    filter: route => [route.id, ...placesOf(route), ...servicesOf(route).map(([name]) => name)].join(' '),
    empty: empty('No routes yet: the gateway answers 404.', ['route', 'add', '--path', '/', '--service', 'NAME']),
    columns: [
      { name: 'Route', cell: route => h('strong', route.id), sort: route => route.id },
      { name: 'Match', cell: route => placesOf(route).map(place => h('.mono', place)), sort: route => placesOf(route)[0] },
      { name: 'To', cell: targets },
      { name: 'Also set', wide: true, cell: settings },
      { name: 'Version', numeric: true, wide: true, cell: route => count(versionOf(route)), sort: versionOf },
      { name: 'Actions', unnamed: true, class: 'actions', cell: routeActions },
    ],
  })));
}

function changesOf({ changed, rows }) {
  const names = changed.map(one => [one.new && 'new', one.kind, one.id].filter(Boolean).join(' '));
  return tags(rows > changed.length ? [...names, `${count(rows - changed.length)} more`] : names);
}

function rollbackButton({ version }, all) {
  const later = all.filter(one => one.version > version);
  return actionButton('Go back', {
    title: `Go back to version ${version}`,
    about: ['This takes back ', later.slice(-5).map(one => h('div', `${one.version}: `, changesOf(one))), later.length > 5 && `and ${later.length - 5} versions before these`],
    danger: 'Routes and services’ settings become what they were then, on all gateways. That is a new version, so it can be undone.',
    command: ['rollback', version], run: () => put('/v1/flotilla/gateway/version', { to: version }),
    done: answer => `Version ${answer.version} is as ${version} was`,
  }, 'small');
}

export function versions(page, isShown) {
  const source = page.watch(() => isShown() && '/v1/flotilla/gateway/versions?stale', { topics: ['routes'] });
  return () => card(null, show(source, data => table(page, {
    label: 'versions', rows: data.versions, key: one => one.version, order: '-version', size: 25,
    filter: one => [one.who, one.note, ...one.changed.map(row => row.id)].join(' '),
    empty: empty('The gateway has not been configured yet.', ['apply', 'gateway.yaml']),
    columns: [
      { name: 'Version', cell: one => h('strong', one.version), sort: one => one.version },
      { name: 'When', cell: one => ago(one.time) },
      { name: 'Who', wide: true, cell: one => one.who, sort: one => one.who },
      { name: 'Note', wide: true, cell: one => one.note },
      { name: 'Changed', cell: changesOf },
      { name: 'Actions', unnamed: true, class: 'actions', cell: one => (one.version === data.version ? badge('ok', 'in force') : rollbackButton(one, data.versions)) },
    ],
  })));
}
