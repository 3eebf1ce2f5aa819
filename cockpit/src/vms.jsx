// SPDX-License-Identifier: GPL-2.0-or-later
// The table of VMs. Each host has a column, and each pair is an arrow from its
// primary's column to its standby's.

import "./vms.css";

import {
    EmptyState,
    EmptyStateBody,
    Progress,
    TextInput,
    ToggleGroup,
    ToggleGroupItem,
} from "@patternfly/react-core";
import { Table, Tbody, Td, Th, Thead, Tr } from "@patternfly/react-table";
import { useState } from "react";

import { Diagnosis } from "./diagnosis.jsx";
import { capitalize, timeLeft } from "./format.js";
import { Section } from "./section.jsx";
import { useAdmin } from "./session.js";
import { Status, severityOf } from "./status.jsx";
import { VmActions } from "./vm-actions.jsx";
import { VmDetails } from "./vm-details.jsx";

const FILTERS_FROM = 8;
const VERDICTS = ["critical", "unknown", "warning", "ok"];

const worstFirst = (a, b) =>
    VERDICTS.indexOf(a.verdict) - VERDICTS.indexOf(b.verdict);
const needsAttention = (pair) => pair.verdict !== "ok";

function Lanes({ pair, hosts }) {
    const from = hosts.indexOf(pair.primary?.node);
    const to = hosts.indexOf(pair.standby?.node);
    const [left, right] = [Math.min(from, to), Math.max(from, to)];
    // Tells whether the arrow crosses the left edge of a column.
    const crosses = (column) => left >= 0 && left < column && column <= right;

    return hosts.map((host, column) => {
        const role =
            { [to]: "standby", [from]: "primary" }[column] ??
            (host === pair.spare?.node && "spare");
        const link = (edge) =>
            `${crosses(edge) ? "link" : ""} ${role === "standby" ? "head" : ""}`;
        return (
            <Td key={host} className="lane" data-lane={host}>
                <div className={`${severityOf(pair)} ${pair.state}`}>
                    <i className={link(column)} />
                    {role && (
                        <span className={`mark ${role}`}>
                            {capitalize(role)}
                        </span>
                    )}
                    <i className={link(column + 1)} />
                </div>
            </Td>
        );
    });
}

// Returns the title and the percentage of the copy or comparison that runs.
function activityOf({ state, progress, left_s, verify }) {
    // Over a dead link, each attempt begins a copy that stays at 0.
    if ((state === "syncing" || state === "migrating") && progress > 0) {
        return [left_s ? `Copying, ${timeLeft(left_s)}` : "Copying", progress];
    }
    if (verify?.state === "running") {
        return [
            "Verifying",
            Math.floor((100 * verify.done) / (verify.total || 1)),
        ];
    }
    return [];
}

function Vm({ pair, hosts, overview, index }) {
    const admin = useAdmin();
    const [expanded, setExpanded] = useState(false);
    const [activity, percent] = activityOf(pair);
    const known = pair.state !== "unknown";
    const extraRow = (content) => (
        <Tr className="extra">
            <Td />
            <Td colSpan={hosts.length + (admin ? 3 : 2)}>{content}</Td>
        </Tr>
    );

    return (
        <Tbody data-vm={pair.name}>
            <Tr>
                <Td
                    expand={{
                        rowIndex: index,
                        isExpanded: expanded,
                        onToggle: () => setExpanded(!expanded),
                    }}
                />
                <Td
                    className="name"
                    component="th"
                    scope="row"
                    id={`simple-node${index}`}
                >
                    {pair.domain ?? pair.name}
                    {known && pair.primary && (
                        <div className="route subtle">
                            {pair.primary.node}
                            {pair.standby && ` → ${pair.standby.node}`}
                        </div>
                    )}
                </Td>
                <Td className="state">
                    <Status severity={severityOf(pair)}>
                        {capitalize(pair.state)}
                    </Status>
                </Td>
                <Lanes pair={known ? pair : {}} hosts={hosts} />
                {admin && (
                    <Td isActionCell>
                        <VmActions
                            pair={pair}
                            disabled={Boolean(overview.problem)}
                        />
                    </Td>
                )}
            </Tr>
            {known &&
                activity &&
                extraRow(
                    <Progress size="sm" title={activity} value={percent} />,
                )}
            {pair.diagnosis?.length > 0 &&
                extraRow(
                    <Diagnosis
                        conditions={pair.diagnosis}
                        subject={pair.name}
                        isBrief={({ vm }) => !vm}
                    />,
                )}
            {expanded &&
                extraRow(
                    <VmDetails pair={pair} incidents={overview.incidents} />,
                )}
        </Tbody>
    );
}

export function Vms({ overview }) {
    const admin = useAdmin();
    const [text, setText] = useState("");
    const [urgent, setUrgent] = useState(false);
    const { pairs } = overview;
    const hosts = overview.hosts
        .filter((host) => !host.vote_only)
        .map((host) => host.name);
    const shown = pairs
        .filter(
            (pair) =>
                (pair.domain ?? pair.name)
                    .toLowerCase()
                    .includes(text.toLowerCase()) &&
                (!urgent || needsAttention(pair)),
        )
        .sort(worstFirst);
    const filters = (pairs.length >= FILTERS_FROM || text || urgent) && (
        <>
            <TextInput
                type="search"
                aria-label="Filter by name"
                placeholder="Filter by name"
                value={text}
                onChange={(_, value) => setText(value)}
            />
            <ToggleGroup aria-label="Filter by state">
                <ToggleGroupItem
                    text={`All (${pairs.length})`}
                    isSelected={!urgent}
                    onChange={() => setUrgent(false)}
                />
                <ToggleGroupItem
                    text={`Need attention (${pairs.filter(needsAttention).length})`}
                    isSelected={urgent}
                    onChange={() => setUrgent(true)}
                />
            </ToggleGroup>
        </>
    );

    return (
        <Section
            id="vms"
            title="Virtual machines"
            controls={filters}
            className={hosts.length > 4 ? "many-hosts" : ""}
        >
            {shown.length === 0 ? (
                <EmptyState variant="xs">
                    <EmptyStateBody>
                        {pairs.length > 0
                            ? "No VM matches the filter."
                            : overview.problem
                              ? "No VM is known."
                              : "The cluster has no VM yet. Adopt one from libvirt to protect it."}
                    </EmptyStateBody>
                </EmptyState>
            ) : (
                <Table
                    variant="compact"
                    gridBreakPoint=""
                    borders={false}
                    role="table"
                    aria-label="Virtual machines"
                >
                    <Thead>
                        <Tr>
                            <Th screenReaderText="Details" />
                            <Th>Name</Th>
                            <Th>State</Th>
                            {hosts.map((host) => (
                                <Th key={host} className="lane">
                                    {host}
                                </Th>
                            ))}
                            {admin && <Th screenReaderText="Actions" />}
                        </Tr>
                    </Thead>
                    {shown.map((pair, index) => (
                        <Vm
                            key={pair.name}
                            {...{ pair, hosts, overview, index }}
                        />
                    ))}
                </Table>
            )}
        </Section>
    );
}
