// ESLint's recommended rules, for scripts that run in Node.js or in a browser.
import js from '@eslint/js';
import globals from 'globals';

export default [
  {
    ...js.configs.recommended,
    // ci/lint/run chooses the files, and some have no extension.
    files: [() => true],
    languageOptions: { globals: { ...globals.node, ...globals.browser } },
  },
];
