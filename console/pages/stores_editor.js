/* The editor for keys and znodes: a large text area, a syntax check, and the changes that saving would make. */
import { changesFrom } from '../lib/diff.js';
import { t } from '../lib/i18n.js';
import { badge, notice } from '../lib/parts.js';
import { plainText, valueFields } from './stores.js';

function jsonFault(text) {
  try {
    JSON.parse(text);
    return null;
  } catch (error) {
    return error.message;
  }
}

/* Only warns, because applications define their own formats. */
function syntaxNote(name, text, wasJson) {
  if (/\.ya?ml$/i.test(name)) {
    const line = text.split('\n').findIndex(one => one.startsWith('\t')) + 1;
    return line > 0 && notice('warn', t`Line ${line} is indented with a tab, which YAML does not allow.`);
  }
  if (text === '' || !(wasJson || /\.json$/i.test(name) || /^\s*\{/.test(text))) return null;
  const fault = jsonFault(text);
  return fault ? notice('warn', t`The value is not valid JSON: ${fault}`) : badge('ok', t`valid JSON`);
}

/* Returns the parts of an action that writes a value. stored() returns the bytes that saving would replace, and is omitted for
 * a new item. `more` are fields before the value; the field "name" is used if `name` is null. */
export function valueEditor(label, name, stored, more = []) {
  const [value, ...options] = valueFields(label, stored?.());
  let base = {};
  return {
    wide: true, fields: [...more, { ...value, rows: 16 }, ...options],
    preview(values) {
      if (stored && base.bytes !== stored()) {
        const text = plainText(stored());
        base = { bytes: stored(), changes: text !== null && changesFrom(text), isJson: /^\s*[[{]/.test(text) && !jsonFault(text) };
      }
      return !values.base64 && [syntaxNote(name ?? values.name, values.value, base.isJson), base.changes && base.changes(values.value)];
    },
  };
}
