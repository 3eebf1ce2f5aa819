// SPDX-License-Identifier: GPL-2.0-or-later
// Shows the progress and the results of this host's actions. See ../jobs.

import { Button, Card, Spinner } from "@patternfly/react-core";
import { TimesIcon } from "@patternfly/react-icons";
import { useEffect, useRef, useState } from "react";

import { JOBS, run, runJson, useAnswer } from "./commands.js";
import { moment } from "./format.js";
import { StatusIcon } from "./status.jsx";

const PAUSE_MS = 1500;
const KILLED = "The command was killed. Its last line: ";

// Only the newest failure opens by itself, so that the VMs stay in sight.
function Job({ job: { title, state, output, began_ms }, newest, onDismiss }) {
    const [toggled, setToggled] = useState(null);
    const element = useRef();
    const running = state === "running";
    const expanded = toggled ?? (newest && state === "failed");
    const lines = output.trim().split("\n");

    // The action may have been started far down in a long list of VMs.
    useEffect(() => {
        if (newest) {
            element.current.scrollIntoView({ block: "nearest" });
        }
    }, []);

    return (
        <li ref={element} className="job">
            {running ? (
                <Spinner isInline aria-label="Running" />
            ) : (
                <StatusIcon severity={state === "done" ? "ok" : "critical"} />
            )}
            <b role="status">{`${title}: ${state}`}</b>
            <span className="last-line">
                {state === "interrupted" && KILLED}
                {(state === "interrupted" || !expanded) && lines.at(-1)}
            </span>
            <time className="subtle">{moment(began_ms)}</time>
            <Button
                variant="link"
                isInline
                aria-expanded={expanded}
                onClick={() => setToggled(!expanded)}
            >
                Output
            </Button>
            <Button
                variant="plain"
                aria-label={`Close ${title}`}
                className={running ? "invisible" : ""}
                onClick={onDismiss}
                icon={<TimesIcon />}
            />
            {expanded && (
                <div className="output" tabIndex={0}>
                    <pre>{output}</pre>
                </div>
            )}
        </li>
    );
}

export function Jobs() {
    const answer = useAnswer(() => runJson([JOBS, "list"]), "jobs", PAUSE_MS);
    const [dismissed, setDismissed] = useState([]);
    const jobs = (answer?.data ?? [])
        .filter(({ id }) => !dismissed.includes(id))
        .reverse();

    function dismiss(id) {
        setDismissed([...dismissed, id]);
        run([JOBS, "dismiss", id]);
    }

    return (
        jobs.length > 0 && (
            <Card id="jobs">
                <ul aria-label="Actions">
                    {jobs.map((job, index) => (
                        <Job
                            key={job.id}
                            job={job}
                            newest={index === 0}
                            onDismiss={() => dismiss(job.id)}
                        />
                    ))}
                </ul>
            </Card>
        )
    );
}
