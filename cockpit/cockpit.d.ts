// SPDX-License-Identifier: GPL-2.0-or-later
// index.html loads Cockpit's library, for which npm has no types.

declare const cockpit: any;

// esbuild bundles the style sheets that a module imports.
declare module "*.css";
