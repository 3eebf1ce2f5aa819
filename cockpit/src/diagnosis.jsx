// SPDX-License-Identifier: GPL-2.0-or-later
// Shows kemarictl's conditions in their order, and adds no words to them.

import { Button } from "@patternfly/react-core";
import { useState } from "react";

import { Status } from "./status.jsx";

/**
 * A condition of the overview, as kemarictl.schema.json describes it.
 *
 * @typedef {object} Condition
 * @property {string} id
 * @property {string} verdict
 * @property {string} vm
 * @property {string} node
 * @property {string} cause
 * @property {string} impact
 * @property {string} action
 * @property {string} command
 */

/**
 * Returns the cause, with its subject unless that is `known` or named in it.
 *
 * @param {Condition} condition
 * @param {string} [known]
 */
export function causeOf({ vm, node, cause }, known) {
    const subject = vm || node;

    return !subject ||
        subject === known ||
        cause.split(/[\s,;:']/).includes(subject)
        ? cause
        : `${subject}: ${cause}`;
}

/**
 * One click selects the whole command.
 *
 * @param {{ condition: Condition }} props
 */
export function Advice({ condition: { impact, action, command } }) {
    const at = command ? action.lastIndexOf(command) : -1;

    return (
        <>
            {impact && <p>{impact}</p>}
            {action && (
                <p className="action">
                    {at < 0 ? (
                        action
                    ) : (
                        <>
                            {action.slice(0, at)}
                            <code>{command}</code>
                            {action.slice(at + command.length)}
                        </>
                    )}
                </p>
            )}
        </>
    );
}

/**
 * `subject` is the VM or host whose list this is. At first, the list has only
 * the root cause and the first action, so that thirty VMs stay legible. If
 * `isBrief` accepts a condition, its action is elsewhere on the page.
 *
 * @param {object} props
 * @param {Condition[]} [props.conditions]
 * @param {string} [props.subject]
 * @param {(condition: Condition) => boolean} [props.isBrief]
 */
export function Diagnosis({ conditions = [], subject, isBrief = () => false }) {
    const [all, setAll] = useState(false);
    const own = conditions.find((condition) => !isBrief(condition));
    const first = conditions.filter((it, index) => index === 0 || it === own);
    const more = conditions.length - first.length;

    return (
        conditions.length > 0 && (
            <ul className="diagnosis">
                {(all ? conditions : first).map((it, index) => (
                    <li key={index} data-condition={it.id}>
                        <Status
                            severity={it.verdict === "ok" ? "info" : it.verdict}
                        >
                            <p className="cause">{causeOf(it, subject)}</p>
                            {(all || !isBrief(it)) && <Advice condition={it} />}
                        </Status>
                    </li>
                ))}
                {more > 0 && (
                    <li className="more">
                        <Button
                            variant="link"
                            isInline
                            aria-expanded={all}
                            onClick={() => setAll(!all)}
                        >
                            {all ? "Show less" : `Show ${more} more`}
                        </Button>
                    </li>
                )}
            </ul>
        )
    );
}
