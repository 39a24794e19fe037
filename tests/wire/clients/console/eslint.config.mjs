/* What all JavaScript must pass, and the console's stricter rules. tools/check_lint.py runs ESLint with this file. */
import js from '@eslint/js';
import globals from 'globals';
import translations from './translations.mjs';

const MARKUP = ['innerHTML', 'outerHTML', 'insertAdjacentHTML', 'setHTMLUnsafe'];

const CONSOLE = ['console/**', 'tests/lib/browser.js'];
/* Other code that runs in a browser. The rest runs in Node.js. */
const PAGES = ['examples/**/web/**', 'tests/lib/console_visitor.js'];
/* ESLint ignores a script without an extension unless a pattern selects it. */
const ANY_FILE = [() => true];

export default [{ ...js.configs.recommended, files: ANY_FILE }, {
  ignores: [...CONSOLE, ...PAGES],
  languageOptions: { globals: globals.node },
}, {
  files: PAGES,
  languageOptions: { globals: globals.browser },
}, {
  files: CONSOLE,
  languageOptions: { globals: globals.browser },
  plugins: { flotilla: { rules: { translations } } },
  rules: {
    'flotilla/translations': 'error',
    eqeqeq: 'error',
    'no-var': 'error',
    'prefer-const': 'error',
    'no-eval': 'error',
    'no-console': 'error',
    'no-alert': 'error',
    /* Of window, but nearly always a variable that was forgotten. */
    'no-restricted-globals': ['error', 'name', 'status', 'event', 'top', 'open', 'close', 'length', 'self', 'origin', 'parent', 'stop'],
    'no-restricted-properties': ['error', ...MARKUP.map(property => ({ property, message: 'Text stays text: use lib/dom.js.' }))],
    'no-restricted-syntax': ['error', {
      selector: 'ObjectExpression:not(:has(> Property[key.name=needs])) > Property[key.name=run][value.type=/Function|Call/]',
      message: 'An action declares its permissions in `needs`, beside `run`.',
    }],
    'max-lines': ['error', 400],
    'max-lines-per-function': ['error', 70],
    'max-params': ['error', 6],
  },
}];
