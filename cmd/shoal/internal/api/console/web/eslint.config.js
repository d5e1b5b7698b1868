// @ts-check
import js from "@eslint/js";
import { defineConfig, globalIgnores } from "eslint/config";
import ts from "typescript-eslint";

// These files are older than the checks. Add none: write new files in TypeScript.
const unchecked = [
  "api.js", "bans.jsx", "chart.jsx", "client.jsx", "clients.jsx", "cluster.jsx", "connectors.jsx", "drain.js", "ended.jsx",
  "explain.jsx", "format.js", "hooks.js", "losses.js", "main.jsx", "message.jsx", "parts.jsx", "rates.js", "retained.jsx",
  "subscriptions.jsx", "traffic.jsx",
];

export default defineConfig(
  globalIgnores(["build.mjs", "src/model.ts", ...unchecked.map((name) => `src/${name}`)]),
  { files: ["**/*.{js,jsx,mjs,ts,tsx}"], extends: [js.configs.recommended] },
  {
    files: ["src/**/*.{js,jsx,mjs}"],
    languageOptions: { parserOptions: { ecmaFeatures: { jsx: true } } },
    rules: { "no-restricted-syntax": ["error", { selector: "Program", message: "Write new files in TypeScript." }] },
  },
  {
    files: ["src/**/*.{ts,tsx}"],
    extends: [ts.configs.recommendedTypeChecked],
    languageOptions: { parserOptions: { projectService: true, tsconfigRootDir: import.meta.dirname } },
    rules: {
      eqeqeq: "error",
      "@typescript-eslint/explicit-module-boundary-types": "error",
      "no-restricted-syntax": ["error", {
        selector: "JSXAttribute[name.name='dangerouslySetInnerHTML'], MemberExpression[property.name=/^(innerHTML|outerHTML|insertAdjacentHTML)$/]",
        message: "What clients send must stay text.",
      }],
    },
  },
);
