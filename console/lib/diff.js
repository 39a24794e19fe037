/* Shows the lines that differ between two texts. */
import { h } from './dom.js';
import { count } from './format.js';
import { t } from './i18n.js';

const CONTEXT_LINES = 3;
const SHOWN_LINES_MAX = 2000;
/* Above this product of the two lengths, the changed part is shown as removed and added whole. */
const COMPARISONS_MAX = 4_000_000;

const marked = (sign, lines) => lines.map(text => ({ sign, text }));

/* Aligns two lists of lines by their longest common subsequence. */
function align(old, next) {
  if (old.length * next.length > COMPARISONS_MAX) return [...marked('-', old), ...marked('+', next)];
  const width = next.length + 1;
  const common = new Uint16Array((old.length + 1) * width);
  for (let i = old.length - 1; i >= 0; i--) {
    for (let j = next.length - 1; j >= 0; j--) {
      const at = i * width + j;
      common[at] = old[i] === next[j] ? common[at + width + 1] + 1 : Math.max(common[at + width], common[at + 1]);
    }
  }
  const lines = [];
  let [i, j] = [0, 0];
  while (i < old.length && j < next.length) {
    if (old[i] === next[j]) {
      lines.push({ sign: ' ', text: old[i++] });
      j++;
    } else if (common[(i + 1) * width + j] >= common[i * width + j + 1]) lines.push({ sign: '-', text: old[i++] });
    else lines.push({ sign: '+', text: next[j++] });
  }
  return [...lines, ...marked('-', old.slice(i)), ...marked('+', next.slice(j))];
}

function compare(before, after) {
  const [old, next] = [before, after].map(text => (text === '' ? [] : text.split('\n')));
  const shorter = Math.min(old.length, next.length);
  let [head, tail] = [0, 0];
  while (head < shorter && old[head] === next[head]) head++;
  while (head + tail < shorter && old.at(-1 - tail) === next.at(-1 - tail)) tail++;
  const middle = lines => lines.slice(head, lines.length - tail);
  return [...marked(' ', old.slice(0, head)), ...align(middle(old), middle(next)), ...marked(' ', old.slice(old.length - tail))];
}

/* Returns the changed lines with some context. Comparing long texts is slow, so keep the result between renders. */
export function diffView(before, after) {
  if (before === after) return h('p.muted', t`No changes.`);
  const lines = compare(before, after);
  const isShown = lines.map((_, i) => lines.slice(Math.max(0, i - CONTEXT_LINES), i + CONTEXT_LINES + 1).some(line => line.sign !== ' '));
  const draw = ({ sign, text }) => h({ '-': 'del', '+': 'ins', ' ': 'span' }[sign], `${sign} ${text}`);
  const rows = lines.flatMap((line, i) => (isShown[i] ? [draw(line)] : i === 0 || isShown[i - 1] ? [h('span.muted', '…')] : []));
  return h('pre.diff', { tabindex: 0, role: 'group', 'aria-label': t`Changes` }, rows.slice(0, SHOWN_LINES_MAX),
    rows.length > SHOWN_LINES_MAX && h('span.muted', t`${count(rows.length - SHOWN_LINES_MAX)} more lines are not shown.`));
}

/* For an editor: returns a function that shows how a text differs from `before`, and compares again only when the text changes. */
export function changesFrom(before) {
  let last = { text: before, view: null };
  return text => {
    if (text !== last.text) last = { text, view: text !== before && h('.stack.tight', h('h3', t`Changes`), diffView(before, text)) };
    return last.view;
  };
}
