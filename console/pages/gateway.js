/* The gateway: what goes through it, its routes, why a request would go where it goes, and who has changed it. */
import { heading, tabs } from '../lib/parts.js';
import certificates from './gateway_certificates.js';
import explain from './gateway_explain.js';
import { routes, versions } from './gateway_routes.js';
import traffic from './gateway_traffic.js';

const TABS = { '': ['Traffic', traffic], routes: ['Routes', routes], certificates: ['Certificates', certificates], explain: ['Explain', explain], versions: ['Versions', versions] };

export default function (page) {
  const shown = () => (Object.hasOwn(TABS, page.query('tab')) ? page.query('tab') : '');
  const each = make => Object.fromEntries(Object.entries(TABS).map(([tab, row]) => [tab, make(row, tab)]));
  const views = each(([, start], tab) => start(page, () => shown() === tab));
  const labels = each(([label]) => label);
  return () => [heading('Gateway'), tabs(page, 'tab', labels), Object.keys(TABS).map(tab => tab === shown() && views[tab]())];
}
