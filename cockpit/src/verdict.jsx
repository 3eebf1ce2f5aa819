// SPDX-License-Identifier: GPL-2.0-or-later
// The page's header, which puts kemarictl's verdict into words.

import { Label, Title } from "@patternfly/react-core";
import { LockIcon } from "@patternfly/react-icons";

import { Adopt } from "./adopt.jsx";
import { DialogButton } from "./confirm.jsx";
import { count } from "./format.js";
import { useAdmin } from "./session.js";
import { StatusIcon } from "./status.jsx";

const PROBLEMS = {
    "no-kemarid": "kemarid is not running on this host",
    "no-answer": "kemarid does not respond",
    "no-quorum": "This host has no quorum",
    "not-published": "The state needs administrative access",
    stale: "The data is out of date",
};

function headline({ problem, verdict, counts, hosts, pairs }) {
    const are = (number) => count(number, "VM is", "VMs are");

    if (problem || verdict === "unknown") {
        return PROBLEMS[problem] ?? "The state is unknown";
    }
    if (counts.down > 0) {
        return `${are(counts.down)} down or waiting`;
    }
    if (counts.protected < counts.expected) {
        return `${are(counts.expected - counts.protected)} not protected`;
    }
    const atRisk = pairs.filter((pair) => pair.critical_nodes?.length).length;
    if (atRisk > 0) {
        return `One more failure would stop ${count(atRisk, "VM", "VMs")}`;
    }
    if (verdict !== "ok") {
        const lost = hosts.filter(({ state }) =>
            ["offline", "unclean"].includes(state),
        );
        return lost.length > 0
            ? `${count(lost.length, "host is", "hosts are")} offline`
            : "The cluster needs attention";
    }
    if (counts.protected === 0) {
        return "No VM is protected";
    }
    const all = counts.protected > 1 && counts.protected === pairs.length;
    return `${all ? "All " : ""}${are(counts.protected)} protected`;
}

function explanation({ problem, summary, node }) {
    // A minority's counts say nothing about the rest of the cluster.
    if (problem === "no-quorum") {
        return `${node} cannot tell the state of the VMs. If other hosts are running, open Cockpit on one of them.`;
    }
    return problem ? summary : `${summary}; as seen by ${node}`;
}

function Unfinished({ vm, operation, node, finish, undo }) {
    return (
        <p className="unfinished">
            The {operation} of <b>{vm}</b> is unfinished. To finish it, run{" "}
            <code>{finish}</code> on {node || "a host"}.
            {undo && (
                <>
                    {" "}
                    To give it up, run <code>{undo}</code> there.
                </>
            )}
        </p>
    );
}

export function Verdict({ overview }) {
    const admin = useAdmin();
    const idle = overview.verdict === "ok" && overview.counts.protected === 0;

    return (
        <div id="verdict">
            <StatusIcon severity={idle ? "neutral" : overview.verdict} />
            <div role="status">
                <Title headingLevel="h1">{headline(overview)}</Title>
                <p className="subtle">{explanation(overview)}</p>
                {overview.operations
                    ?.filter(({ running }) => !running)
                    .map((each) => (
                        <Unfinished key={each.vm} {...each} />
                    ))}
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
