/* A request's way through this node's gateway, as `flotilla route explain` tells it. Nothing is sent to a service. */
import { request } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { bytes, count, duration, percent, plural, words } from '../lib/format.js';
import { badge, card, command, empty, link, notice, show } from '../lib/parts.js';
import { table } from '../lib/table.js';
import { breakerBadge } from './gateway_breakers.js';

const METHODS = ['GET', 'HEAD', 'POST', 'PUT', 'PATCH', 'DELETE', 'OPTIONS'];
const WAYS = { 'x-service': 'X-Service names the service', host: 'the host is the name of a service', path: 'the path names the service' };

/* Without any host it is a request of HTTP/1.0, which may have none. */
function headOf({ method, url, headers }) {
  const [, host, target] = url.match(/^(?:[a-z]+:\/\/)?([^/]*)(.*)$/is);
  const isNamed = headers.some(header => /^host:/i.test(header));
  const fields = host && !isNamed ? [`Host: ${host}`, ...headers] : headers;
  return [`${method} ${target || '/'} HTTP/1.${host || isNamed ? 1 : 0}`, ...fields, '', ''].join('\r\n');
}

const refusedBy = ({ refused }) => refused && notice('bad', h('strong', `Refused with ${refused.status}: `), refused.text, ' ', h('code.reason', refused.reason));

function verdict(answer) {
  const { services = [], fallback, redirect, fault } = answer;
  const refusals = [answer, ...services].filter(one => one.refused);
  const instead = typeof fallback === 'string' ? `service ${fallback}` : `with ${fallback}`;
  return [
    refusals.map(refusedBy),
    fault && notice('bad', `Route ${answer.route} cannot be used: ${fault}`),
    fallback && services.some(one => one.refused) && notice('warn', `Instead the route’s fallback answers: ${instead}.`),
    refusals.length === 0 && notice('ok', redirect ? `It would be redirected with ${redirect}.` : `It would go to ${services.map(one => one.name).join(' or ')}.`),
  ];
}

function routeSteps(answer) {
  const { routes = [], others, route, path, new_path: newPath, by, rate, body, mirrors = [] } = answer;
  const whose = rate?.header ? `for each value of ${rate.header}` : rate?.by === 'client' ? 'for each client' : 'in all';
  const step = (tone, word, ...text) => h('p', badge(tone, word), ' ', text);
  return [
    routes.map(one => (one.fits
      ? step('ok', 'fits', link(one.id, 'gateway', '', { tab: 'routes', q: one.id }), ' ', h('code', one.match), one.id === route && ' has it')
      : step('idle', 'no', one.id, h('span.muted', ` is for another ${one.because}${one.of ? `: ${one.of}` : ''}`)))),
    others > 0 && h('p.muted', `${count(others)} more are for other hosts or paths.`),
    !route && h('p', WAYS[by] ? `No route is needed: ${WAYS[by]}.` : 'No route has it.'),
    newPath && newPath !== path && h('p', 'The path becomes ', h('code', newPath), '.'),
    rate && h('p', `At most ${plural(rate.limit, 'request')} in ${duration(rate.per_ms)} ${whose}, else `, h('code', rate.reason), '.'),
    body && h('p', `Bodies of at most ${bytes(body.max)}, else `, h('code', body.reason), '.'),
    mirrors.map(one => h('p', `Service ${one.name} gets copies of ${percent(one.share / 1000)}.`)),
  ];
}

function serviceCard(page, service, weights, index) {
  const { name, deployment = {}, weight } = service;
  const title = ['Service ', link(name, 'services', name), weight < weights && `, ${percent(weight / weights)} of the requests`];
  if (!service.registered) return card({ title }, h('p', 'It is not registered.'));
  const checks = one => (service.fixed ? badge('idle', 'none') : one.passes_checks ? badge('ok', 'passing') : badge('bad', 'failing'));
  return card({ title, actions: breakerBadge(service.breaker, service.order) },
    h('p', `${count(service.in_flight)} of ${count(service.in_flight_max)} requests are under way`, service.edges > 1 && ` on one of ${service.edges} threads`, '. ',
      service.breaker_of && service.breaker_of !== name && `It has the breaker of ${service.breaker_of}. `,
      deployment.weighted > 0 && `Release ${deployment.weighted} gets ${percent(deployment.share / 1000)} of them. `,
      deployment.holds && `No instance is up: a request waits for one, ${duration(deployment.hold_ms)} at most. `,
      service.unusable > 0 && `Left out, without a port or an address: ${plural(service.unusable, 'instance')}. `,
      service.unresolved > 0 && `Left out, since their host names have no address: ${plural(service.unresolved, 'instance')}. `),
    table(page, {
      id: `s${index}`, label: 'instances', rows: service.instances, key: one => `${one.id} ${one.address}`, size: 10,
      columns: [
        { name: 'Instance', cell: one => one.id },
        { name: 'Address', wide: true, cell: one => h('span.mono', one.address) },
        { name: 'Checks', cell: checks },
        { name: 'Breaker', cell: one => breakerBadge(one.breaker, one.order) },
        { name: 'Under way', numeric: true, wide: true, cell: one => count(one.in_flight) },
        { name: 'Answers in', numeric: true, wide: true, cell: one => duration(one.latency_us / 1000 || NaN) },
      ],
    }));
}

export default function (page, isShown) {
  let headers = ''; /* not in the URL: they may be somebody's credentials */
  const asked = () => page.query('url') && { method: page.query('method') || 'GET', url: page.query('url'), headers: headers.split('\n').filter(line => line.trim()) };
  const source = page.watch(() => isShown() && asked(), {
    topics: ['routes', 'services', 'breakers'],
    read: (what, { signal }) => request('POST', '/v1/flotilla/explain', { body: headOf(what), signal }),
  });
  const onsubmit = event => {
    event.preventDefault();
    const values = Object.fromEntries(new FormData(event.target));
    ({ headers } = values);
    page.setQuery({ method: values.method === 'GET' ? '' : values.method, url: values.url.trim() });
    source.reload();
  };
  const told = answer => {
    const { services = [] } = answer;
    const weights = services.reduce((sum, one) => sum + (one.weight ?? 0), 0);
    return [
      verdict(answer),
      h('.columns',
        card(`Routes, in version ${answer.version}`, h('.stack.tight', routeSteps(answer))),
        services.map((one, index) => serviceCard(page, one, weights, index))),
    ];
  };
  return () => {
    const what = asked();
    return [
      card(null, h('form.stack', { onsubmit },
        h('.row.bottom',
          h('label.field', h('span', 'Method'), h('select', { name: 'method', value: what.method ?? 'GET' }, [...new Set([...METHODS, what.method ?? 'GET'])].map(method => h('option', method)))),
          h('label.field.grow', h('span', 'URL'), h('input', { name: 'url', required: true, value: page.query('url'), placeholder: 'shop.example.com/api/orders', spellcheck: 'false' })),
          h('button.primary', 'Explain')),
        h('label.field', h('span', 'Headers, one a line'), h('textarea', { name: 'headers', rows: 2, value: headers, placeholder: 'X-Canary: yes', spellcheck: 'false' })),
        what && command(words(['route', 'explain', ...what.headers.flatMap(header => ['-H', header])], what.method, what.url)))),
      what ? show(source, told) : empty('Nothing is sent. It tells which route would take a request from this node’s machine, who would get it, and what would refuse it.'),
    ];
  };
}
