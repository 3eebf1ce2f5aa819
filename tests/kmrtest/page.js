// SPDX-License-Identifier: GPL-2.0-or-later
// The part of cockpit.js that the page uses. page.py runs the programs.

const query = new URLSearchParams(globalThis.location.search);

function spawn(argv, options) {
    const abort = new AbortController();
    const request = fetch("/spawn", {
        method: "POST",
        body: JSON.stringify({ argv, ...options }),
        signal: abort.signal,
    }).then((response) => response.json());

    return {
        close: () => abort.abort(),
        then: (resolve, reject) =>
            request.then(
                ({ status, output, message }) =>
                    status === 0
                        ? resolve(output)
                        : reject({ problem: null, message }, output),
                () => reject({ problem: "disconnected" }),
            ),
    };
}

globalThis.cockpit = {
    spawn,
    message: String,
    format_bytes_per_sec: String,
    user: async () => ({ groups: query.getAll("group") }),
    dbus: () => ({
        proxy: () =>
            Object.assign(new EventTarget(), {
                Current: query.has("group") ? "none" : "sudo",
            }),
    }),
};
