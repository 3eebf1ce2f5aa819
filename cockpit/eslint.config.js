// SPDX-License-Identifier: GPL-2.0-or-later
// The rules of tests/lint/javascript.

import js from "@eslint/js";
import hooks from "eslint-plugin-react-hooks";
import { defineConfig } from "eslint/config";
import globals from "globals";

export default defineConfig([
    {
        files: ["**/*.{js,jsx,cjs,mjs}"],
        languageOptions: { parserOptions: { ecmaFeatures: { jsx: true } } },
        extends: [js.configs.recommended, hooks.configs.flat.recommended],
        rules: { eqeqeq: ["error", "smart"] },
    },
    {
        files: ["cockpit/src/**/*.{js,jsx}"],
        languageOptions: {
            globals: { ...globals.browser, cockpit: "readonly" },
        },
    },
    {
        ignores: ["cockpit/src/**"],
        languageOptions: { globals: globals.node },
    },
]);
