// SPDX-License-Identifier: GPL-2.0-or-later
// The rules of tests/lint/javascript.

import js from "@eslint/js";
import hooks from "eslint-plugin-react-hooks";
import globals from "globals";

export default [
    {
        files: ["**/*.{js,jsx,cjs,mjs}"],
        languageOptions: { parserOptions: { ecmaFeatures: { jsx: true } } },
        plugins: { "react-hooks": hooks },
        rules: {
            ...js.configs.recommended.rules,
            ...hooks.configs.recommended.rules,
            eqeqeq: ["error", "smart"],
            // ESLint does not see that JSX uses a component. tsc does.
            "no-unused-vars": ["error", { varsIgnorePattern: "^[A-Z]" }],
        },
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
];
