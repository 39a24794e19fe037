/* What the list of services and the page of one say alike. */
import { badge } from '../lib/parts.js';

export const STATES = { failing: 'bad', degraded: 'warn', passing: 'ok' };
export const PROTOCOLS = { consul: 'Consul', eureka: 'Eureka', zookeeper: 'ZooKeeper', fleet: 'deploy' };

export const stateBadge = state => badge(STATES[state], state);
