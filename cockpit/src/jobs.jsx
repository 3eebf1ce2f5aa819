// SPDX-License-Identifier: GPL-2.0-or-later
// Shows the progress and the results of this host's actions. See ../jobs.

import {
    Alert,
    AlertActionCloseButton,
    ExpandableSection,
    Spinner,
} from "@patternfly/react-core";
import { useEffect, useRef, useState } from "react";

import { JOBS, run, runJson, useAnswer } from "./commands.js";

const PAUSE_MS = 1500;
const VARIANTS = { running: "info", done: "success" };

function Job({ id, title, state, output }) {
    const [dismissed, setDismissed] = useState(false);
    const element = useRef();
    const running = state === "running";
    const lines = output.trim().split("\n");

    // The action may have been started far down in a long list of VMs.
    useEffect(() => {
        element.current.scrollIntoView({ block: "nearest" });
    }, []);

    function dismiss() {
        setDismissed(true);
        run([JOBS, "dismiss", id]);
    }

    return (
        <div ref={element} hidden={dismissed} className="job">
            <Alert
                isInline
                isLiveRegion
                component="h2"
                variant={VARIANTS[state] ?? "danger"}
                title={`${title}: ${state}`}
                customIcon={
                    running && <Spinner size="md" aria-label="Running" />
                }
                actionClose={
                    !running && <AlertActionCloseButton onClose={dismiss} />
                }
            >
                {state in VARIANTS ? (
                    <>
                        <p>{lines.at(-1)}</p>
                        {running && (
                            <p className="subtle">
                                This continues if you close the page.
                            </p>
                        )}
                        {lines.length > 1 && (
                            <ExpandableSection toggleText="Output">
                                <pre>{output}</pre>
                            </ExpandableSection>
                        )}
                    </>
                ) : (
                    <pre>{output}</pre>
                )}
            </Alert>
        </div>
    );
}

export function Jobs() {
    const answer = useAnswer(() => runJson([JOBS, "list"]), "jobs", PAUSE_MS);

    return answer?.data?.map((job) => <Job key={job.id} {...job} />);
}
