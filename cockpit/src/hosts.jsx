// SPDX-License-Identifier: GPL-2.0-or-later
// A card for each host: its VMs, its hardware, and what its loss would do.

import "./hosts.css";

import { Button, CardBody, CardFooter, Label } from "@patternfly/react-core";
import { ServerIcon } from "@patternfly/react-icons";
import { useState } from "react";

import { Confirm, DialogButton } from "./confirm.jsx";
import { Diagnosis } from "./diagnosis.jsx";
import { capitalize, dayAndClock } from "./format.js";
import { Section } from "./section.jsx";
import { Status, severityOf } from "./status.jsx";

// Pacemaker's standby mode would be confused with a VM's standby.
const STATES = {
    online: ["Online", "green"],
    standby: ["Drained", "blue"],
    pending: ["Joining", "blue"],
    maintenance: ["Maintenance", "blue"],
    unreachable: ["No kemarid", "red"],
    offline: ["Offline", "red"],
    unclean: ["Offline, not fenced", "red"],
};
// Without its kemarid, nobody knows which QEMUs a host runs.
const REPORTING = ["online", "standby", "pending", "maintenance"];
const HEALTH = {
    green: ["ok", "Healthy"],
    yellow: ["warning", "Degraded"],
    red: ["critical", "Failing"],
    unknown: ["unknown", "Not monitored"],
};
const EFFECTS = {
    down: "Would be down",
    unknown: "Cannot be judged now",
    reboots: "Would reboot",
    waits: "Would wait for a host",
    "waits-for-fencing": "Would continue after fencing",
    takeover: "Would continue elsewhere",
    "loses-standby": "Would lose the standby",
};

// A spare can also fail after the dry run.
const DRAIN_EXTRAS = {
    "--accept-unprotected": "Accept a time without protection if a spare fails",
};

function DrainButton({ host: { name, state, draining } }) {
    const button = (label, props) => (
        <DialogButton
            size="sm"
            aria-label={props.title}
            dialog={<Confirm verb={label} {...props} />}
        >
            {label}
        </DialogButton>
    );
    const cancel = ["drain", name, "--cancel"];

    if (draining) {
        const title = `Cancel the drain of ${name}`;
        return button("Cancel drain", { title, args: cancel, verb: "Resume" });
    }
    if (state === "standby") {
        return button("Resume", { title: `Resume ${name}`, args: cancel });
    }
    return (
        state === "online" &&
        button("Drain", {
            title: `Drain ${name}`,
            args: ["drain", name],
            extras: DRAIN_EXTRAS,
        })
    );
}

function Instances({ pairs, role }) {
    return (
        <dd className="instances">
            <span>{pairs.length}</span>
            {pairs.map((pair) => (
                <i
                    key={pair.name}
                    title={pair.name}
                    className={`mark ${role} ${severityOf(pair)}`}
                />
            ))}
        </dd>
    );
}

function Hardware({ hardware }) {
    const [severity, text] = HEALTH[hardware?.health] ?? ["unknown", "Unknown"];

    return <Status severity={severity}>{text}</Status>;
}

function Details({ host: { loss, hardware } }) {
    const effects = Object.keys(EFFECTS).filter((effect) =>
        loss.vms.some((vm) => vm.effect === effect),
    );

    return (
        <dl className="host-details">
            {effects.map((effect) => (
                <div key={effect}>
                    <dt>{EFFECTS[effect]}</dt>
                    <dd>
                        {loss.vms
                            .filter((vm) => vm.effect === effect)
                            .map((vm) => vm.name)
                            .join(", ")}
                    </dd>
                </div>
            ))}
            {hardware && (
                <div>
                    <dt>Hardware monitoring</dt>
                    <dd>{hardware.watched}</dd>
                    {hardware.sources.map(({ name, state }) => (
                        <dd key={name}>
                            {name}: {state}
                        </dd>
                    ))}
                    {hardware.last.map(({ time, reason }, index) => (
                        <dd key={index}>
                            {dayAndClock(time)}: {reason}
                        </dd>
                    ))}
                </div>
            )}
        </dl>
    );
}

function Host({ host, pairs }) {
    const [expanded, setExpanded] = useState(false);
    const having = (role) =>
        pairs.filter((pair) => pair[role]?.node === host.name);
    const leaving =
        host.state === "standby" &&
        having("primary").length + having("standby").length > 0;
    const [state, color] =
        host.draining || leaving
            ? ["Draining", "blue"]
            : (STATES[host.state] ?? ["Unknown", "grey"]);
    const conditions = host.diagnosis?.filter(({ vm }) => !vm);

    return (
        <Section
            data-host={host.name}
            className={`host ${color}`}
            title={
                <>
                    <ServerIcon className="subtle" /> {host.name}{" "}
                    <Label color={color}>{state}</Label>
                </>
            }
            controls={!host.vote_only && <DrainButton host={host} />}
        >
            <CardBody isFilled={false}>
                {REPORTING.includes(host.state) ? (
                    <dl className="facts">
                        {host.vote_only ? (
                            <>
                                <dt>Role</dt>
                                <dd>Only votes</dd>
                            </>
                        ) : (
                            <>
                                <dt>Primaries</dt>
                                <Instances
                                    pairs={having("primary")}
                                    role="primary"
                                />
                                <dt>Standbys</dt>
                                <Instances
                                    pairs={having("standby")}
                                    role="standby"
                                />
                            </>
                        )}
                        <dt>Hardware</dt>
                        <dd>
                            <Hardware hardware={host.hardware} />
                        </dd>
                    </dl>
                ) : (
                    !conditions?.length && (
                        <p className="subtle">No current data</p>
                    )
                )}
                <Diagnosis conditions={conditions} subject={host.name} />
            </CardBody>
            {host.loss && (
                <CardFooter className="loss">
                    <div className="spread">
                        <h3>If {host.name} fails</h3>
                        <Button
                            variant="link"
                            isInline
                            aria-expanded={expanded}
                            aria-label={`Details of ${host.name}`}
                            onClick={() => setExpanded(!expanded)}
                        >
                            Details
                        </Button>
                    </div>
                    <Status severity={host.loss.verdict}>
                        {host.loss.text.split("; ").map((part) => (
                            <p key={part}>{capitalize(part)}</p>
                        ))}
                    </Status>
                    {expanded && <Details host={host} />}
                </CardFooter>
            )}
        </Section>
    );
}

export function Hosts({ overview: { hosts, pairs } }) {
    return (
        <div id="hosts">
            {hosts.map((host) => (
                <Host key={host.name} host={host} pairs={pairs} />
            ))}
        </div>
    );
}
