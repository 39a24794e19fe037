/* The differences between the service files of two releases. */
import { get, path } from '../lib/api.js';
import { diffView } from '../lib/diff.js';
import { h } from '../lib/dom.js';
import { t } from '../lib/i18n.js';
import { card, show } from '../lib/parts.js';

/* One line for each value, such as `env.DISCOUNT: "10%"`, so that a changed line explains itself. */
function linesOf(value, name) {
  if (value?.constructor !== Object) return [`${name}: ${JSON.stringify(value)}`];
  return Object.entries(value).flatMap(([key, inner]) => linesOf(inner, name ? `${name}.${key}` : key));
}

const textOf = ({ file, artifact, image_id: image }) =>
  [...linesOf(file, ''), artifact && `(files): ${artifact.slice(0, 12)}`, image && `(image): ${image.slice(0, 12)}`].filter(Boolean).join('\n');

async function readDiff({ name, number, against }, { signal }) {
  const read = (release, query) => get(path`/v1/fleet/services/${name}/releases/${release}?stale`, { query, signal });
  const [before, after] = await Promise.all([read(against), read(number, { against })]);
  return diffView(textOf(before), textOf(after));
}

/* Returns the view of a card that compares release numberOf() with the release in the URL parameter "against", by default the last
 * earlier release that was stable. The view is empty while there is nothing to compare. */
export function diffCard(page, deployment, numberOf) {
  const others = () => (deployment.data?.releases ?? []).filter(one => one.number !== Number(numberOf())).sort((a, b) => b.number - a.number);
  const against = () => {
    const earlier = others().filter(one => one.number < numberOf());
    const chosen = others().find(one => String(one.number) === page.query('against'));
    return numberOf() && (chosen ?? earlier.find(one => ['stable', 'retired'].includes(one.phase)) ?? earlier[0])?.number;
  };
  const source = page.watch(() => against() && { name: page.name, number: numberOf(), against: against() }, { read: readDiff });
  const choice = () => h('select', { 'aria-label': t`Compare with`, value: against(), onchange: event => page.setQuery({ against: event.target.value }) },
    others().map(({ number }) => h('option', { key: number, value: number }, t`Compared with release ${number}`)));
  return () => against() > 0 && card({ title: t`Changes in release ${numberOf()}`, actions: choice() }, show(source, diff => diff),
    !deployment.data.may_deploy && h('p.muted.small', t`The values of variables are shown only to users who may deploy.`));
}
