// SPDX-License-Identifier: GPL-2.0-or-later
// The dialog that precedes every action. It shows the command that it will run.

import { Alert, Button, Form, Modal } from "@patternfly/react-core";
import { createContext, useContext, useState } from "react";

import { JOBS, run, useAnswer } from "./commands.js";
import { useOverview } from "./overview.js";
import { useAdmin } from "./session.js";
import { Busy } from "./status.jsx";

// This function shows a dialog, or closes it with null.
export const OpenDialog = createContext();

export function DialogButton({ dialog, ...props }) {
    const open = useContext(OpenDialog);
    const { problem } = useOverview();

    return (
        useAdmin() && (
            <Button
                variant="secondary"
                isDisabled={Boolean(problem)}
                onClick={() => open(dialog)}
                {...props}
            />
        )
    );
}

const quote = (word) =>
    /^[\w./=-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;

let lastCheck = Promise.resolve();

// The checks take turns, because kemarictl refuses a second command for a VM.
function check(args) {
    lastCheck = lastCheck.then(() =>
        run(["kemarictl", ...args, "--dry-run"], { err: "out" }),
    );
    return lastCheck;
}

function Plan({ plan }) {
    if (!plan) {
        return <Busy>Checking. Nothing is changed yet.</Busy>;
    }
    return (
        <Alert
            isInline
            component="h2"
            variant={plan.error ? "danger" : "info"}
            title={
                plan.error ? "This is not possible" : "The checks have passed"
            }
        >
            <pre>{plan.output || plan.error}</pre>
        </Alert>
    );
}

// `args` are kemarictl's, or null while the form is incomplete. `obstacle` says
// why the action is impossible. With `dryRun`, kemarictl checks that first.
export function Confirm({
    title,
    verb,
    args,
    obstacle,
    dryRun,
    danger,
    children,
}) {
    const open = useContext(OpenDialog);
    const { problem } = useOverview();
    const [starting, setStarting] = useState(false);
    const [error, setError] = useState(null);
    const command = args && ["kemarictl", ...args].map(quote).join(" ");
    const plan = useAnswer(() => (dryRun && args ? check(args) : {}), command);
    const refusal = problem ? "The state of the cluster is unknown." : obstacle;
    const ready = args && plan && !plan.error && !refusal && !starting;
    const close = () => open(null);

    async function start() {
        setStarting(true);
        const result = await run([JOBS, "start", title, ...args]);
        setStarting(false);
        setError(result.error);
        if (!result.error) {
            close();
        }
    }

    return (
        <Modal
            isOpen
            position="top"
            variant="medium"
            title={title}
            onClose={close}
            actions={[
                <Button
                    key="confirm"
                    id="confirm"
                    variant={danger ? "danger" : "primary"}
                    isDisabled={!ready}
                    onClick={start}
                >
                    {verb}
                </Button>,
                <Button key="cancel" variant="link" onClick={close}>
                    Cancel
                </Button>,
            ]}
        >
            <Form onSubmit={(event) => event.preventDefault()}>
                {error && (
                    <Alert
                        isInline
                        component="h2"
                        variant="danger"
                        title={error}
                    />
                )}
                {refusal ? (
                    <Alert
                        isInline
                        component="h2"
                        variant="warning"
                        title={refusal}
                    />
                ) : (
                    <>
                        {children}
                        {dryRun && args && <Plan plan={plan} />}
                        {args && <pre className="subtle"># {command}</pre>}
                    </>
                )}
            </Form>
        </Modal>
    );
}
