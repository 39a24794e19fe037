/* An ESLint formatter that prints each finding as a compiler does. */
export default results => results.flatMap(({ filePath, messages }) => messages.map(
  ({ line, column, message, ruleId }) => `${filePath}:${line ?? 1}:${column ?? 1}: ${message} [${ruleId ?? 'eslint'}]`)).join('\n');
