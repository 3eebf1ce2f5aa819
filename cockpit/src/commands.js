// SPDX-License-Identifier: GPL-2.0-or-later
// Runs programs on the host through Cockpit's bridge. No shell is involved.

import { useEffect, useState } from "react";

const TIMEOUT_MS = 90_000;

export const JOBS = "/usr/libexec/cockpit-kemari/jobs";

// Resolves to { output, error }, where the error is a text or null. `options`
// are those of cockpit.spawn().
export function run(
    argv,
    { timeoutMs = TIMEOUT_MS, err = "message", ...options } = {},
) {
    const child = cockpit.spawn(argv, {
        superuser: "require",
        err,
        ...options,
    });
    const timer = setTimeout(() => child.close("timeout"), timeoutMs);

    return new Promise((resolve) => {
        child.then(
            (output) => resolve({ output, error: null }),
            (failure, output = "") =>
                resolve({
                    output,
                    error: failure.problem
                        ? `${argv[0]}: ${cockpit.message(failure.problem)}`
                        : failure.message,
                }),
        );
    }).finally(() => clearTimeout(timer));
}

// Resolves to { data } or { error }. Valid JSON counts whatever the exit status
// is, because doctor fails if it finds an error.
export async function runJson(argv, options) {
    const { output, error } = await run(argv, options);
    try {
        return { data: JSON.parse(output) };
    } catch {
        return { error: error ?? `${argv[0]} has printed invalid JSON` };
    }
}

// Members of kemari-readers may run each query without administrative access.
export function query(command, options) {
    return runJson(["kemarictl", command, "--output-as=json"], {
        superuser: "try",
        ...options,
    });
}

// Returns the last result of `request`, or null before the first. A change of
// `key` starts over. With `pauseMs`, the request is repeated, one at a time,
// until `isFinal` accepts a result.
export function useAnswer(request, key, pauseMs, isFinal) {
    const [last, setLast] = useState(null);

    useEffect(() => {
        let wanted = true;
        let timer;

        async function ask() {
            const answer = await request();
            if (wanted) {
                setLast({ key, answer });
                timer =
                    pauseMs && !isFinal?.(answer) && setTimeout(ask, pauseMs);
            }
        }
        ask();
        return () => {
            wanted = false;
            setLast(null);
            clearTimeout(timer);
        };
    }, [key]);
    return last?.key === key ? last.answer : null;
}
