/* The fields of log entries, and the LogQL of a search and its filters. Pure: no elements and no requests.
 *
 * A field is { kind, path }. The kind is 'label' (also for structured metadata), 'json' or 'logfmt', and the path is a list of keys,
 * of which only JSON can have several. A filter is a field with a `sign`, '=' or '!=', and a `value`. */

export const LEVELS = { info: 'info|warn|error|critical|fatal', warn: 'warn|error|critical|fatal', error: 'error|critical|fatal' };
export const EXTRACTED = 'flotilla_field'; /* the label that holds a field of the line while it is compared or counted */

const FIELDS_MAX = 200;
const KEY_MAX = 80;
const VALUE_MAX = 1000; /* a filter must fit into a URL */
const LOGFMT_PAIRS = /(?<=^|\s)([^\s="]+)=(?:("(?:[^"\\]|\\.)*")|([^\s="]*)(?=\s|$))/g;

const quoted = text => JSON.stringify(text.toWellFormed()); /* LogQL has the same escapes */

export const idOf = ({ kind, path }) => JSON.stringify([kind, path]);

function isAddressable({ kind, path }) {
  if (!path.every(key => typeof key === 'string' && key.length <= KEY_MAX)) return false;
  if (kind === 'json') return path.length > 0 && !path.some(key => key.includes('"]'));
  return path.length === 1 && (kind === 'logfmt' ? path[0].trim() !== '' : kind === 'label' && /^[a-z_]\w*$/i.test(path[0]));
}

/* LogQL cannot distinguish an empty value from a missing field. */
export const canFilter = field => !field.isOpaque && field.value !== '' && field.value.length <= VALUE_MAX && isAddressable(field);

/* Numbers stay as they were written: an ID may have more digits than a double, and LogQL compares 4.50 as text. */
const keepNumber = (_, value, { source } = {}) => (source && JSON.rawJSON && typeof value === 'number' ? JSON.rawJSON(source) : value);

function flattened(value, path) {
  const isObject = value !== null && Object.getPrototypeOf(value) === Object.prototype;
  if (isObject && Object.keys(value).length > 0) return Object.entries(value).flatMap(([key, one]) => flattened(one, [...path, key]));
  const isOpaque = isObject || value === null || Array.isArray(value);
  return [{ kind: 'json', path, isOpaque, value: typeof value === 'string' ? value : JSON.stringify(value) }];
}

function jsonFields(text) {
  try {
    return flattened(JSON.parse(text, keepNumber), []).filter(field => field.path.length > 0);
  } catch {
    return [];
  }
}

function unescaped(string) {
  try {
    return { value: JSON.parse(string) };
  } catch {
    return { value: string.slice(1, -1), isOpaque: true };
  }
}

/* Of a key that occurs twice, LogQL reads the first value. */
function logfmtFields(text) {
  const pairs = [...text.matchAll(LOGFMT_PAIRS)].filter(([, key]) => /^[\p{L}\p{N}_.@/:-]+$/u.test(key));
  return [...Map.groupBy(pairs, ([, key]) => key)].map(([key, [[, , string, value]]]) =>
    ({ kind: 'logfmt', path: [key], ...(string ? unescaped(string) : { value }) }));
}

/* Returns the labels of an entry and the fields of its line, each with its `id` and `value`. */
export function fieldsOf(row) {
  return (row.fields ??= [
    ...Object.entries(row.labels).map(([name, value]) => ({ kind: 'label', path: [name], value })),
    ...(row.text.startsWith('{') ? jsonFields : logfmtFields)(row.text).slice(0, FIELDS_MAX),
  ].map(field => ({ ...field, id: idOf(field) })));
}

/* The URL parameter is a JSON array of [kind, key..., sign, value]. */
export const filtersText = filters => (filters.length > 0 ? JSON.stringify(filters.map(one => [one.kind, ...one.path, one.sign, one.value])) : '');

/* Returns null if the text is not valid. */
export function parseFilters(text) {
  try {
    const filters = JSON.parse(text || '[]').map(([kind, ...rest]) => ({ kind, path: rest.slice(0, -2), sign: rest.at(-2), value: rest.at(-1) }));
    return filters.every(one => ['=', '!='].includes(one.sign) && typeof one.value === 'string' && isAddressable(one)) ? filters : null;
  } catch {
    return null;
  }
}

/* The stage that puts a field of the line into the label EXTRACTED. */
export function extraction({ kind, path }) {
  const jsonPath = path.map((key, i) => (/^[a-z_]\w*$/i.test(key) ? `${i > 0 ? '.' : ''}${key}` : `["${key}"]`)).join('');
  return ` | ${kind} ${EXTRACTED}=${quoted(kind === 'json' ? jsonPath : path[0])}`;
}

/* The stages for the filters of one field. An entry must have one of the included values, and none of the excluded ones. */
function fieldStages(filters) {
  const [field] = filters;
  const name = field.kind === 'label' ? field.path[0] : EXTRACTED;
  const [included, excluded] = ['=', '!='].map(sign => filters.filter(one => one.sign === sign).map(one => one.value));
  const tests = [included.map(value => `${name}=${quoted(value)}`).join(' or '), ...excluded.map(value => `${name}!=${quoted(value)}`)].filter(Boolean);
  if (field.kind === 'label') return tests.map(test => ` | (${test})`).join(''); /* without parentheses, a label such as "json" would be a stage */
  /* A value that needs no escapes is also in the line's text, where the index finds it without parsing every line. */
  const needles = included.length > 0 && included.every(value => /^[\w.-]+$/.test(value)) ? ` |= ${included.map(quoted).join(' or ')}` : '';
  const dropped = field.kind === 'json' ? `${EXTRACTED}, __error__, __error_details__` : EXTRACTED;
  return `${needles}${extraction(field)}${tests.map(test => ` | ${test}`).join('')} | drop ${dropped}`;
}

/* Labels are compared first, which is cheaper. */
function filterStages(filters) {
  const sorted = filters.toSorted((a, b) => (b.kind === 'label') - (a.kind === 'label'));
  return [...Map.groupBy(sorted, idOf).values()].map(fieldStages).join('');
}

export const isLogQuery = query => /^(\s|\(|#[^\n]*\n)*\{/.test(query);

/* Both functions return { queries, whole }, as Lines takes them. */
export function typedQueries(query, filters) {
  const whole = filters.length > 0 && isLogQuery(query) ? `${query}${query.includes('#') ? '\n' : ''}${filterStages(filters)}` : query;
  return { queries: [whole], whole };
}

/* A trace ID is in a line's text or in its metadata. The index answers each of the two, while a tail needs both in one query. */
export function searchQueries({ service, text, level, trace, members }, filters) {
  /* `members` are the services of the selected project. No service is named "-". */
  const names = members?.filter(name => !service || name === service).join('|');
  const selector = members ? `=~${quoted(names || '-')}` : service ? `=${quoted(service)}` : '=~".+"';
  const levels = Object.hasOwn(LEVELS, level) ? ` | detected_level=~"${LEVELS[level]}"` : '';
  const base = `{service_name${selector}}${text && ` |= ${quoted(text)}`}${levels}`;
  const stages = filterStages(filters);
  if (!trace) return { queries: [base + stages], whole: base + stages };
  const anywhere = quoted(`(?s).*${trace.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&')}.*`);
  return {
    queries: [`${base} |= ${quoted(trace)}${stages}`, `${base} | trace_id=${quoted(trace)} != ${quoted(trace)}${stages}`],
    whole: `${base} | label_format flotilla_line="{{__line__}}" | trace_id=${quoted(trace)} or flotilla_line=~${anywhere} | drop flotilla_line${stages}`,
  };
}
