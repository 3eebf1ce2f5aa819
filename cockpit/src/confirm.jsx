// SPDX-License-Identifier: GPL-2.0-or-later
// The dialog that precedes every action. It shows the command that it will run.

import {
    Alert,
    Button,
    Checkbox,
    ExpandableSection,
    Form,
    Modal,
    ModalBody,
    ModalFooter,
    ModalHeader,
} from "@patternfly/react-core";
import { createContext, useContext, useState } from "react";

import { JOBS, run } from "./commands.js";
import { useOverview } from "./overview.js";
import { PlanView, usePlan } from "./plan.jsx";
import { useAdmin } from "./session.js";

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

// Returns the options that the user has ticked, and a function that makes the
// checkbox for one. A consent holds only for the command that it was given for.
function useOptions(args) {
    const key = JSON.stringify(args);
    const [state, setState] = useState({ key, ticked: [] });
    const ticked = state.key === key ? state.ticked : [];

    function checkbox(item) {
        const others = ticked.filter(({ option }) => option !== item.option);

        return (
            <Checkbox
                key={item.option}
                id={`option${item.option}`}
                label={item.text}
                description={<code>{item.option}</code>}
                isChecked={others.length < ticked.length}
                onChange={(_, on) =>
                    setState({ key, ticked: on ? [...others, item] : others })
                }
            />
        );
    }

    return [ticked, checkbox];
}

const byOption = (a, b) => a.option.localeCompare(b.option);

// `args` are kemarictl's, or null while the form is incomplete. `obstacle` says
// why the form is useless. The dry run asks for the options that it needs.
// `extras` has the labels of those that only a failed attempt may ask for.
export function Confirm({
    title,
    verb,
    args,
    obstacle,
    extras = {},
    danger,
    children,
}) {
    const open = useContext(OpenDialog);
    const { problem } = useOverview();
    const [starting, setStarting] = useState(false);
    const [error, setError] = useState(null);
    const [ticked, checkbox] = useOptions(args);
    const refusal = problem ? "The state of the cluster is unknown." : obstacle;
    const words =
        args && !refusal ? [...args, ...ticked.map((it) => it.option)] : null;
    const plan = usePlan(words);
    const consents = [
        ...ticked.filter((it) => !it.extra),
        ...(plan?.consents ?? []),
    ].sort(byOption);
    const more = Object.entries(extras)
        .map(([option, text]) => ({ option, text, extra: true }))
        .filter(({ option }) => !consents.some((it) => it.option === option));
    const ready = plan?.consents.length === 0 && !plan.refused && !starting;
    const risky = danger || ticked.length > 0 || plan?.warnings.length > 0;
    const close = () => open(null);

    async function start(event) {
        event.preventDefault();
        if (!ready) {
            return;
        }
        setStarting(true);
        const result = await run([JOBS, "start", title, ...words]);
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
            aria-labelledby="dialog-title"
            onClose={close}
        >
            <ModalHeader title={title} labelId="dialog-title" />
            <ModalBody>
                <Form id="action" onSubmit={start}>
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
                        children
                    )}
                    {words && (
                        <>
                            <PlanView plan={plan} />
                            {consents.map(checkbox)}
                            {more.length > 0 && (
                                <ExpandableSection toggleText="More options">
                                    <div className="rows">
                                        {more.map(checkbox)}
                                    </div>
                                </ExpandableSection>
                            )}
                            <pre id="command" className="subtle">
                                # {["kemarictl", ...words].map(quote).join(" ")}
                            </pre>
                        </>
                    )}
                </Form>
            </ModalBody>
            <ModalFooter>
                <Button
                    id="confirm"
                    type="submit"
                    form="action"
                    variant={risky ? "danger" : "primary"}
                    isDisabled={!ready}
                >
                    {verb}
                </Button>
                <Button id="close" variant="link" onClick={close}>
                    Cancel
                </Button>
            </ModalFooter>
        </Modal>
    );
}
