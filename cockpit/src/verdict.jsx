// SPDX-License-Identifier: GPL-2.0-or-later
// The page's header: kemarictl's summary, and the root cause with its action.

import { Label, Title } from "@patternfly/react-core";
import { LockIcon } from "@patternfly/react-icons";

import { Adopt } from "./adopt.jsx";
import { DialogButton } from "./confirm.jsx";
import { Advice, Diagnosis, causeOf } from "./diagnosis.jsx";
import { count } from "./format.js";
import { useAdmin } from "./session.js";
import { StatusIcon } from "./status.jsx";

function headline({ verdict, summary, counts, pairs, diagnosis }) {
    if (diagnosis.length > 0) {
        return causeOf(diagnosis[0]);
    }
    if (verdict !== "ok") {
        return summary;
    }
    if (counts.protected === 0) {
        return "No VM is protected";
    }
    const all = counts.protected > 1 && counts.protected === pairs.length;
    return `${all ? "All " : ""}${count(counts.protected, "VM is", "VMs are")} protected`;
}

export function Verdict({ overview }) {
    const admin = useAdmin();
    const { verdict, summary, node, hosts, pairs } = overview;
    const [root, ...rest] = overview.diagnosis;
    const idle = verdict === "ok" && overview.counts.protected === 0;
    // The other conditions are in a VM's row, or on a host's card.
    const homeless = rest.filter(({ vm, node }) =>
        vm
            ? !pairs.some(({ name }) => name === vm)
            : !hosts.some(({ name }) => name === node),
    );

    return (
        <div id="verdict">
            <StatusIcon severity={idle ? "neutral" : verdict} />
            <div role="status">
                <div data-condition={root?.id}>
                    <Title headingLevel="h1">{headline(overview)}</Title>
                    {root && <Advice condition={root} />}
                </div>
                {hosts.some((host) => host.state !== "unknown") && (
                    <p className="subtle">{`${summary}; as seen by ${node}`}</p>
                )}
                <Diagnosis conditions={homeless} />
            </div>
            <DialogButton dialog={<Adopt />}>Adopt a VM</DialogButton>
            {!admin && (
                <Label icon={<LockIcon />}>
                    Actions need administrative access
                </Label>
            )}
        </div>
    );
}
