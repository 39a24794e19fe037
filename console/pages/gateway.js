/* The gateway: what goes through it, its routes, why a request would go where it goes, and who has changed it. */
import { t } from '../lib/i18n.js';
import { heading, tabs } from '../lib/parts.js';
import explain from './gateway_explain.js';
import { routes, versions } from './gateway_routes.js';
import traffic from './gateway_traffic.js';

const TABS = { '': [t`Traffic`, traffic], routes: [t`Routes`, routes], explain: [t`Explain`, explain], versions: [t`Versions`, versions] };

export default function (page) {
  const shown = () => (Object.hasOwn(TABS, page.query('tab')) ? page.query('tab') : '');
  const each = make => Object.fromEntries(Object.entries(TABS).map(([tab, row]) => [tab, make(row, tab)]));
  const views = each(([, start], tab) => start(page, () => shown() === tab));
  const labels = each(([label]) => label);
  return () => [heading(t`Gateway`), tabs(page, 'tab', labels), Object.keys(TABS).map(tab => tab === shown() && views[tab]())];
}
