// SPDX-License-Identifier: GPL-2.0-or-later
// Runs and shows the dry run of an action. It is repeated whenever the command
// or the cluster changes, so that nobody confirms an outdated plan.

import { Alert } from "@patternfly/react-core";

import { run, useAnswer } from "./commands.js";
import { capitalize } from "./format.js";
import { useRevision } from "./overview.js";
import { Busy } from "./status.jsx";

/**
 * @typedef {{ option: string, text: string }} Consent
 * @typedef {object} Plan
 * @property {boolean} refused
 * @property {Consent[]} consents The options that the command asks for.
 * @property {string[]} warnings
 * @property {string} text The rest of the output.
 */

const PAUSE_MS = 5000;
const CONSENT = /^CONSENT +(--[a-z-]+) +(.*)/;
const WARNING = /^ *warning\b:? *(.*)/i;

/**
 * @param {{ output: string, error: string | null }} result
 * @returns {Plan}
 */
function parse({ output, error }) {
    const lines = output.trim().split("\n");
    /** @param {RegExp} pattern */
    const matches = (pattern) =>
        lines.map((line) => pattern.exec(line)).filter((match) => !!match);
    const text = lines
        .filter((line) => !CONSENT.test(line) && !WARNING.test(line))
        .join("\n");

    return {
        refused: error !== null,
        consents: matches(CONSENT).map(([, option, text]) => ({
            option,
            text,
        })),
        warnings: matches(WARNING).map(([, text]) => text),
        // Only a failure of Cockpit's own is missing from the output.
        text: /^kemarictl: /m.test(text) ? text : `${text}\n${error ?? ""}`,
    };
}

/** @type {Promise<Plan | null>} */
let queue = Promise.resolve(null);
let newest = 0;

/**
 * A dry run may probe all hosts. So they take turns, and only the newest of
 * those that wait is run.
 *
 * @param {string[]} args
 */
function check(args) {
    const ticket = ++newest;
    const argv = ["kemarictl", ...args, "--dry-run"];

    queue = queue.then(() =>
        ticket === newest ? run(argv, { err: "out" }).then(parse) : null,
    );
    return queue;
}

/**
 * Returns the plan, or null until it is current. A refusal is checked again and
 * again, because its cause may end without a trace in the overview.
 *
 * @param {string[] | null} args Those of kemarictl.
 * @returns {Plan | null}
 */
export function usePlan(args) {
    return useAnswer(
        () => args && check(args),
        JSON.stringify([args, useRevision()]),
        PAUSE_MS,
        (/** @type {Plan | null} */ plan) => !plan?.refused,
    );
}

/**
 * @param {Plan} plan
 * @returns {["info" | "warning" | "danger", string]}
 */
function outcomeOf({ refused, consents }) {
    if (consents.length > 0) {
        return ["warning", "This needs your consent"];
    }
    return refused
        ? ["danger", "This is not possible"]
        : ["info", "The checks have passed"];
}

/** @param {{ plan: Plan | null }} props */
export function PlanView({ plan }) {
    if (!plan) {
        return <Busy>Checking. Nothing is changed yet.</Busy>;
    }
    const [variant, title] = outcomeOf(plan);

    return (
        <div className="rows" role="status">
            {plan.warnings.map((text, index) => (
                <Alert
                    key={index}
                    isInline
                    className="plan-warning"
                    component="h2"
                    variant="warning"
                    title={capitalize(text)}
                />
            ))}
            <Alert
                isInline
                id="plan"
                component="h2"
                variant={variant}
                title={title}
            >
                <pre>{plan.text.trim()}</pre>
            </Alert>
        </div>
    );
}
