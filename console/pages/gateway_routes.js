/* The gateway's configuration: its routes, and the versions that it has had. */
import { actionButton } from '../lib/action.js';
import { del, path, put, Refusal } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { count, flag, percent, plural, words } from '../lib/format.js';
import { ago, badge, card, empty, href, link, show, tags } from '../lib/parts.js';
import { table } from '../lib/table.js';

const FLEET = 'fleet:';
const PLAIN = ['id', 'match', 'to', 'created', 'changed', 'refused']; /* what has a column */

const placesOf = route => [route.match ?? []].flat();
const versionOf = route => (route.id.startsWith(FLEET) ? null : route.changed); /* a deployed service's is in none */
const servicesOf = ({ to = {} }) => (typeof to === 'string' ? [[to, 1]] : Object.entries(to));

function targets(route) {
  if (route.refused) return [badge('bad', 'rejected'), ' ', route.refused];
  const services = servicesOf(route);
  const weights = services.reduce((sum, [, weight]) => sum + weight, 0);
  if (services.length === 0) return 'redirect';
  return services.map(([name, weight]) => h('div', link(name, 'services', name), services.length > 1 && ` ${percent(weight / weights)}`));
}

function settings(route) {
  const more = Object.entries(route).filter(([name]) => !PLAIN.includes(name));
  return more.length > 0 && h('details', h('summary', more.map(([name]) => name).join(', ')), h('pre', JSON.stringify(Object.fromEntries(more), null, 2)));
}

/* The route that `flotilla route add` makes of these flags. */
function routeOf({ host, path: prefix, service }) {
  if (!(prefix || '/').startsWith('/')) throw new Refusal(400, 'bad_input', 'The path must start with "/".');
  const hasSuffix = /\/\*[^/]+$/.test(prefix);
  const pattern = hasSuffix ? prefix : `${prefix.replace(/\/\*?$/, '')}/*`;
  const match = (host || '*').split(',').map(one => `${one === '*' ? '' : one}${pattern}`);
  if (!/[=,]/.test(service)) return { match, to: service };
  const weights = service.split(',').map(one => one.match(/^\s*([^=\s]+)\s*(?:=\s*(\d+)%?)?\s*$/));
  if (weights.includes(null)) throw new Refusal(400, 'bad_input', 'Enter weighted services as NAME=WEIGHT pairs, for example orders=90,orders-v2=10.');
  return { match, to: Object.fromEntries(weights.map(([, name, weight = 1]) => [name, Number(weight)])) };
}

function addAction(known) {
  return {
    title: 'Add a route', verb: 'Add',
    fields: [
      { name: 'id', label: 'Name', required: true, placeholder: 'cart' },
      { name: 'host', label: 'Host', placeholder: '*', help: 'For example shop.example.com or *.example.com. Use * for all hosts.' },
      { name: 'path', label: 'Path', placeholder: '/', help: 'The route matches this path and all paths below it. Use * for one segment, as in /users/*/orders, or /*.js for a suffix.' },
      { name: 'service', label: 'Service', required: true, help: 'To split traffic, list several services with weights: cart=90,cart-next=10.' },
    ],
    danger: ({ id }) => known().some(route => route.id === id) && `Route ${id} already exists. Adding it again replaces the route and all of its options.`,
    command: values => ['route', 'add', ...['id', 'host', 'path', 'service'].flatMap(name => flag(name, values[name]))],
    run: async values => put(path`/v1/flotilla/routes/${values.id}`, routeOf(values)),
    done: ({ version }, { id }) => `Added route ${id} (configuration version ${version})`,
  };
}

function routeActions(route) {
  const { id } = route;
  const place = placesOf(route)[0]?.replace(/^\*/, 'www').replace(/\*$/, '').replaceAll('*', 'x');
  const url = route.scheme === 'https' ? `https://${place.replace(/^\//, 'www.example.com/')}` : place;
  return [
    h('a.button.small', { href: href('gateway', '', { tab: 'explain', method: [route.methods ?? []].flat()[0], url }), 'aria-label': `Explain route ${id}` }, 'Explain'),
    id.startsWith(FLEET) ? h('a.button.small', { href: href('releases', id.slice(FLEET.length)) }, 'View deployment') : actionButton('Remove', {
      title: `Remove route ${id}`, danger: 'Requests for this route will match a broader route or get a 404 response. To restore the route, roll back to the previous version.',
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
    empty: empty('No routes yet. The gateway responds with 404 until you add a route.', ['route', 'add', '--path', '/', '--service', 'NAME']),
    columns: [
      { name: 'Route', cell: route => h('strong', route.id), sort: route => route.id },
      { name: 'Match', cell: route => placesOf(route).map(place => h('.mono', place)), sort: route => placesOf(route)[0] },
      { name: 'Destination', cell: targets },
      { name: 'Options', wide: true, cell: settings },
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
  return actionButton('Roll back', {
    title: `Roll back to version ${version}`,
    about: ['The rollback reverts these versions: ', later.slice(-5).map(one => h('div', `${one.version}: `, changesOf(one))), later.length > 5 && `and ${plural(later.length - 5, 'earlier version')}`],
    danger: 'All gateways return to the routes and service settings of that version. The rollback creates a new version, so you can undo it.',
    command: ['gateway', 'rollback', version], run: () => put('/v1/flotilla/gateway/version', { to: version }),
    done: answer => `Rolled back the gateway configuration to version ${version} (now version ${answer.version})`,
  }, 'small');
}

export function versions(page, isShown) {
  const source = page.watch(() => isShown() && '/v1/flotilla/gateway/versions?stale', { topics: ['routes'] });
  return () => card(null, show(source, data => table(page, {
    label: 'versions', rows: data.versions, key: one => one.version, order: '-version', size: 25,
    filter: one => [one.who, one.note, ...one.changed.map(row => row.id)].join(' '),
    empty: empty('The gateway has not been configured yet.', ['gateway', 'apply', 'gateway.yaml']),
    columns: [
      { name: 'Version', cell: one => h('strong', one.version), sort: one => one.version },
      { name: 'Time', cell: one => ago(one.time) },
      { name: 'Author', slug: 'who', wide: true, cell: one => one.who, sort: one => one.who },
      { name: 'Note', wide: true, cell: one => one.note },
      { name: 'Changes', cell: changesOf },
      { name: 'Actions', unnamed: true, class: 'actions', cell: one => (one.version === data.version ? badge('ok', 'current') : rollbackButton(one, data.versions)) },
    ],
  })));
}
