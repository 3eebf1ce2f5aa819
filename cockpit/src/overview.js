// SPDX-License-Identifier: GPL-2.0-or-later
// Polls `kemarictl overview`, and withholds each answer once it is old. No other
// module sees an answer directly, so none can show a stale "protected".
//
// An answer's age counts from its request. Its arrival proves nothing, because
// it may have waited in the network or in a suspended tab. Nor does its time
// stamp, because the host's clock may differ from the browser's.

import { useSyncExternalStore } from "react";

import { query } from "./commands.js";

const PERIOD_MS = 2000;
const MAX_AGE_MS = 10_000;
const TIMEOUT_MS = 20_000;
const CHECK_MS = 250;

// The first clock can be set back. The second stops while the computer sleeps.
const now = () => [Date.now(), performance.now()];
const elapsedMs = (since) =>
    Math.max(...now().map((time, clock) => time - since[clock]));

const listeners = new Set();
let current = null;
let requested = now();

function publish(overview) {
    current = overview;
    listeners.forEach((notify) => notify());
}

// Keeps only what remains true: the names and the past events.
function withdraw(problem, diagnosis) {
    const unknown = ({ name, domain }) => ({
        name,
        domain,
        state: "unknown",
        verdict: "unknown",
    });

    publish({
        problem,
        diagnosis,
        verdict: "unknown",
        node: current?.node,
        hosts: current?.hosts.map(unknown) ?? [],
        pairs: current?.pairs.map(unknown) ?? [],
        incidents: current?.incidents ?? [],
    });
}

// Only the page can know that it has no answer.
function fail(problem, cause, action) {
    withdraw(problem, [{ id: problem, verdict: "unknown", cause, action }]);
}

const isOld = (overview) =>
    elapsedMs(requested) + (overview?.age_ms ?? 0) > MAX_AGE_MS;

function expire() {
    if (current?.problem !== "stale") {
        fail(
            "stale",
            "The data is out of date",
            "This page keeps asking its host. If that has failed, open Cockpit on another one.",
        );
    }
}

function checkAge() {
    if (isOld(current)) {
        expire();
    }
}

async function poll() {
    const began = now();
    const { data, error } = await query("overview", { timeoutMs: TIMEOUT_MS });

    setTimeout(poll, PERIOD_MS - elapsedMs(began));
    requested = began;
    if (isOld(data)) {
        expire();
    } else if (!data?.diagnosis) {
        fail(
            "failed",
            "The state is unknown",
            error ?? "The versions of kemari and cockpit-kemari differ.",
        );
    } else if (data.hosts.length === 0) {
        withdraw(data.problem, data.diagnosis);
    } else {
        publish(data);
    }
}

export function followOverview() {
    poll();
    setInterval(checkAge, CHECK_MS);
    // A hidden tab has slow timers, and a frozen one has none.
    document.addEventListener("visibilitychange", checkAge);
    document.addEventListener("freeze", expire);
}

function subscribe(notify) {
    listeners.add(notify);
    return () => listeners.delete(notify);
}

// Returns the overview of docs/interfaces.md, or null while the page loads.
export function useOverview() {
    return useSyncExternalStore(subscribe, () => current);
}

// Returns a text that changes with all that a plan may rest on, but not with
// the progress of a copy or with a measurement.
export function useRevision() {
    const { hosts, pairs, operations, diagnosis } = useOverview();

    return JSON.stringify([
        hosts.map((host) => [host.name, host.state, host.draining]),
        pairs.map((pair) => [
            [pair.name, pair.state, pair.target],
            [pair.primary?.node, pair.standby?.node],
            [pair.network?.state, pair.spare_plan?.obstacle],
        ]),
        operations?.map(({ vm, running }) => [vm, running]),
        diagnosis.map(({ id, vm, node }) => [id, vm, node]),
    ]);
}
