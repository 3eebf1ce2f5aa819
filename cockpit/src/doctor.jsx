// SPDX-License-Identifier: GPL-2.0-or-later
// Shows the findings of `kemarictl doctor`. It probes all hosts and their links,
// so it runs only on request.

import { Button, CardBody, ExpandableSection } from "@patternfly/react-core";
import { useState } from "react";

import { query } from "./commands.js";
import { count, dayAndClock } from "./format.js";
import { Section } from "./section.jsx";
import { useReader } from "./session.js";
import { Busy, Status } from "./status.jsx";

function Findings({ findings }) {
    return (
        <ul className="findings">
            {findings.map(({ severity, what, text, nodes }, index) => (
                <li key={index}>
                    <Status
                        severity={severity === "error" ? "critical" : severity}
                    >
                        <b>{what}</b>{" "}
                        <span className="subtle">
                            {nodes && `on ${[...nodes].sort().join(", ")}`}
                        </span>
                        <p>{text}</p>
                    </Status>
                </li>
            ))}
        </ul>
    );
}

function Result({ data, error, time }) {
    if (error) {
        return <Status severity="critical">{error}</Status>;
    }
    const [errors, warnings, passed] = ["error", "warning", "ok"].map(
        (wanted) => data.findings.filter(({ severity }) => severity === wanted),
    );

    return (
        <>
            <p role="status" className="subtle">
                {count(errors.length, "error", "errors")} and{" "}
                {count(warnings.length, "warning", "warnings")} on{" "}
                {dayAndClock(time)}
            </p>
            <Findings findings={[...errors, ...warnings]} />
            <ExpandableSection
                toggleText={`${count(passed.length, "check", "checks")} passed`}
            >
                <Findings findings={passed} />
            </ExpandableSection>
        </>
    );
}

export function Doctor() {
    const reader = useReader();
    const [result, setResult] = useState(null);
    const [busy, setBusy] = useState(false);

    async function check() {
        setBusy(true);
        setResult({ ...(await query("doctor")), time: Date.now() });
        setBusy(false);
    }

    return (
        <Section
            id="doctor"
            title="Configuration"
            controls={
                reader && (
                    <Button
                        variant="secondary"
                        size="sm"
                        isAriaDisabled={busy}
                        onClick={check}
                    >
                        Run doctor
                    </Button>
                )
            }
        >
            <CardBody>
                {busy ? (
                    <Busy>
                        Checking all hosts. This can take half a minute.
                    </Busy>
                ) : result ? (
                    <Result {...result} />
                ) : (
                    <p className="subtle">
                        The doctor checks fencing, networks, versions and memory
                        on all hosts.{" "}
                        {reader
                            ? "It changes nothing."
                            : "It needs administrative access, or the group kemari-readers."}
                    </p>
                )}
            </CardBody>
        </Section>
    );
}
