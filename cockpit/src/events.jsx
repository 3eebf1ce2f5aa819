// SPDX-License-Identifier: GPL-2.0-or-later
// The time line, with the newest event first.

import "./events.css";

import { Button, CardBody, CardFooter, Checkbox } from "@patternfly/react-core";
import { useState } from "react";

import { moment } from "./format.js";
import { Section } from "./section.jsx";
import { StatusIcon } from "./status.jsx";

const AT_FIRST = 6;
const MORE = 30;

// The steps of each resync would bury the failover that has caused it.
export const isMajor = ({ kind, severity }) =>
    kind !== "notice" || severity !== "info";

export function Timeline({ incidents }) {
    return (
        <ol className="timeline">
            {[...incidents]
                .reverse()
                .map(({ time, vm, node, severity, text }, index) => (
                    <li key={index}>
                        <StatusIcon severity={severity} />
                        <div className="spread">
                            <b>{vm || node}</b>
                            <time className="subtle" dateTime={time}>
                                {moment(time)}
                            </time>
                        </div>
                        <p>{text}</p>
                    </li>
                ))}
        </ol>
    );
}

export function Events({ incidents }) {
    const [limit, setLimit] = useState(AT_FIRST);
    const [verbose, setVerbose] = useState(false);
    const matching = verbose ? incidents : incidents.filter(isMajor);

    return (
        <Section
            id="events"
            title="Events"
            controls={
                <Checkbox
                    id="verbose"
                    label="All steps"
                    isChecked={verbose}
                    onChange={(_, on) => setVerbose(on)}
                />
            }
        >
            <CardBody>
                {matching.length > 0 ? (
                    <Timeline incidents={matching.slice(-limit)} />
                ) : (
                    <p className="subtle">None are recorded.</p>
                )}
            </CardBody>
            {matching.length > limit && (
                <CardFooter>
                    <Button
                        variant="link"
                        isInline
                        onClick={() => setLimit(limit + MORE)}
                    >
                        Show earlier events
                    </Button>
                </CardFooter>
            )}
        </Section>
    );
}
