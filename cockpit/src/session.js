// SPDX-License-Identifier: GPL-2.0-or-later
// Follows two settings of Cockpit's shell: administrative access and the style.

import { useSyncExternalStore } from "react";

function listen(...sources) {
    return (notify) => {
        sources.forEach(([on, type]) => on.addEventListener(type, notify));
        return () =>
            sources.forEach(([on, type]) =>
                on.removeEventListener(type, notify),
            );
    };
}

const superuser = cockpit
    .dbus(null, { bus: "internal" })
    .proxy("cockpit.Superuser", "/superuser");
const onAccess = listen([superuser, "changed"]);

// This only selects what the page offers. The host enforces the privileges.
export function useAdmin() {
    return useSyncExternalStore(
        onAccess,
        () => ![undefined, "init", "none"].includes(superuser.Current),
    );
}

const prefersDark = matchMedia("(prefers-color-scheme: dark)");
const onStyle = listen([window, "storage"], [prefersDark, "change"]);

function isDark() {
    const style = localStorage.getItem("shell:style") ?? "auto";
    return style === "auto" ? prefersDark.matches : style === "dark";
}

function applyStyle() {
    document.documentElement.classList.toggle("pf-v5-theme-dark", isDark());
}

export function followStyle() {
    applyStyle();
    onStyle(applyStyle);
}

export function useDark() {
    return useSyncExternalStore(onStyle, isDark);
}
