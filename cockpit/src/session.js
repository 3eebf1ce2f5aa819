// SPDX-License-Identifier: GPL-2.0-or-later
// Follows the user's access, and the style of Cockpit's shell.

import { useSyncExternalStore } from "react";

import { useAnswer } from "./commands.js";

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

// Returns true if the user may run each command that only reads.
export function useReader() {
    const user = useAnswer(() => cockpit.user(), "user");

    return useAdmin() || Boolean(user?.groups.includes("kemari-readers"));
}

const prefersDark = matchMedia("(prefers-color-scheme: dark)");
const onStyle = listen([window, "storage"], [prefersDark, "change"]);

function isDark() {
    const style = localStorage.getItem("shell:style") ?? "auto";
    return style === "auto" ? prefersDark.matches : style === "dark";
}

function applyStyle() {
    document.documentElement.classList.toggle("pf-v6-theme-dark", isDark());
}

export function followStyle() {
    applyStyle();
    onStyle(applyStyle);
}

export function useDark() {
    return useSyncExternalStore(onStyle, isDark);
}
