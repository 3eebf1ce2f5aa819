// SPDX-License-Identifier: GPL-2.0-or-later
// Writes index.js, index.css and third-party.txt into the given directory.

import fs from "node:fs";
import esbuild from "esbuild";

const ICONS = `The icons of @patternfly/react-icons are from Font Awesome Free 5,
copyright Fonticons, Inc., and from the Red Hat Design System (@rhds/icons),
copyright Red Hat, Inc. They are unchanged, and licensed under CC BY 4.0:
https://creativecommons.org/licenses/by/4.0/
`;
// The first package has no license file. The second ships the same styles.
const LICENSE_IN = { "@patternfly/patternfly": "@patternfly/react-styles" };
const LICENSES = ["MIT", "0BSD"];

function notice(name) {
    const { version, license } = JSON.parse(
        fs.readFileSync(`node_modules/${name}/package.json`),
    );
    const directory = `node_modules/${LICENSE_IN[name] ?? name}`;
    const file = fs.readdirSync(directory).find((f) => /^licen[cs]e/i.test(f));

    if (!file || !LICENSES.includes(license)) {
        throw new Error(`${name}: review its license, which is ${license}`);
    }
    const text = fs.readFileSync(`${directory}/${file}`, "utf8");
    return `${name} ${version} (${license})\n\n${text.trim()}\n`;
}

// PatternFly's modules import the styles of all components, even unused ones.
// src/patternfly.css lists those that the page needs.
const noImplicitStyles = {
    name: "no-implicit-styles",
    setup: (build) =>
        build.onLoad({ filter: /react-styles\/.*\.css$/ }, () => ({
            contents: "",
        })),
};

const outdir = process.argv[2];
const { metafile } = await esbuild.build({
    entryPoints: ["src/index.jsx"],
    outdir,
    bundle: true,
    minify: true,
    metafile: true,
    jsx: "automatic",
    target: "es2022",
    // The fonts are Cockpit's. Only themes that the page lacks have images.
    external: ["*.woff2", "../assets/images/*"],
    plugins: [noImplicitStyles],
});
const bundled = Object.values(metafile.outputs)
    .flatMap((output) => Object.entries(output.inputs))
    .filter(([, input]) => input.bytesInOutput > 0)
    .flatMap(
        ([path]) => /^node_modules\/((@[^/]+\/)?[^/]+)/.exec(path)?.[1] ?? [],
    );

fs.writeFileSync(
    `${outdir}/third-party.txt`,
    [
        "index.js and index.css contain the following works.\n",
        ICONS,
        ...[...new Set(bundled)].sort().map(notice),
    ].join("\n----\n\n"),
);
