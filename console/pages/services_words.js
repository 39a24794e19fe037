/* What the list of services and the page of one say alike. */
import { token } from '../lib/api.js';
import { shell } from '../lib/format.js';
import { badge } from '../lib/parts.js';

export const STATES = { failing: 'bad', degraded: 'warn', passing: 'ok' };
export const PROTOCOLS = { consul: 'Consul', eureka: 'Eureka', zookeeper: 'ZooKeeper', fleet: 'deploy' };

export const stateBadge = state => badge(STATES[state], state);

/* A PUT of Consul's API, for what flotilla has no command for. */
export function curl(url, json) {
  const line = shell(['curl', '-X', 'PUT', location.origin + url, ...(json ? ['-d', JSON.stringify(json)] : [])]);
  return token() ? `${line} -H "Authorization: Bearer $FLOTILLA_TOKEN"` : line;
}
