// Settings of ESLint; see tests/tree/analyse.
const {recommended} = require("@eslint/js").configs
const globals = require("globals")

module.exports = [
  recommended,
  {files: ["src/**"], languageOptions: {globals: globals.browser}},
  {ignores: ["src/**"], languageOptions: {globals: globals.node}},
]
