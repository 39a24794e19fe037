/* The selector that leads from a deployed service to the same service in another environment. */
import { h } from '../lib/dom.js';
import { t } from '../lib/i18n.js';
import { href } from '../lib/parts.js';

/** @typedef {{ name: string, project?: string, short_name?: string, environment?: string }} Deployed */

/**
 * The environments of a service without a project are named after the service.
 * @param {Deployed} service
 */
function originOf({ name, project = name, short_name: short = name, environment }) {
  return `${environment ? project.slice(0, -environment.length - 1) : project}/${short}`;
}

/**
 * Returns false unless the service runs in several environments.
 * @param {{ go: (url: string) => void, query: (key: string) => string }} page
 * @param {string} section
 * @param {Deployed} service
 * @param {Deployed[]} all
 */
export function environmentSelector(page, section, service, all) {
  const copies = all.filter(one => originOf(one) === originOf(service));
  const kept = Object.fromEntries(['tab', 'since', 'until'].map(name => [name, page.query(name)]));
  return copies.length > 1 && copies.some(one => one.environment) && h('select', {
    'aria-label': t`Environment::project`, value: service.name,
    onchange: (/** @type {{ target: HTMLSelectElement }} */ { target }) => page.go(href(section, target.value, kept)),
  }, copies.map(one => h('option', { key: one.name, value: one.name }, one.environment || 'production')));
}
