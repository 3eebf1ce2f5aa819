// SPDX-License-Identifier: GPL-2.0-or-later
// A card for each host: its VMs, its hardware, and what its loss would do.

import "./hosts.css";

import {
    Button,
    CardBody,
    CardFooter,
    Checkbox,
    Label,
} from "@patternfly/react-core";
import { ServerIcon } from "@patternfly/react-icons";
import { useState } from "react";

import { Confirm, DialogButton } from "./confirm.jsx";
import { capitalize, dayAndClock } from "./format.js";
import { Section } from "./section.jsx";
import { Status, severityOf } from "./status.jsx";

// Pacemaker's standby mode would be confused with a VM's standby.
const STATES = {
    online: ["Online", "green"],
    standby: ["Drained", "blue"],
    maintenance: ["Maintenance", "blue"],
    unreachable: ["No kemarid", "red"],
    offline: ["Offline", "red"],
    unclean: ["Offline, not fenced", "red"],
};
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

function Drain({ name }) {
    const [options, setOptions] = useState([]);

    return (
        <Confirm
            title={`Drain ${name}`}
            verb="Drain"
            args={["drain", name, ...options]}
            dryRun
        >
            <p>
                All resources leave the host, so that you can update or reboot
                it. The guests keep running. Each VM stays protected while it is
                copied to a spare on another host.
            </p>
            <Checkbox
                id="accept-unprotected"
                label="Also move the VMs that can have no spare"
                description="They are not protected until they have a new standby. This also accepts a stopped VM that can boot only on this host."
                isChecked={options.length > 0}
                onChange={(_, on) =>
                    setOptions(on ? ["--accept-unprotected"] : [])
                }
            />
        </Confirm>
    );
}

function DrainButton({ host: { name, state } }) {
    if (state === "standby") {
        return (
            <DialogButton
                size="sm"
                aria-label={`Resume ${name}`}
                dialog={
                    <Confirm
                        title={`Resume ${name}`}
                        verb="Resume"
                        args={["drain", name, "--cancel"]}
                    >
                        <p>
                            The host may run VMs again. No guest moves back by
                            itself.
                        </p>
                    </Confirm>
                }
            >
                Resume
            </DialogButton>
        );
    }
    return (
        state === "online" && (
            <DialogButton
                size="sm"
                aria-label={`Drain ${name}`}
                dialog={<Drain name={name} />}
            >
                Drain
            </DialogButton>
        )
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
    const faulty = severity === "warning" || severity === "critical";

    return (
        <Status severity={severity}>
            {text}
            {faulty && `: ${hardware.reason}`}
        </Status>
    );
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
    const [state, color] = STATES[host.state] ?? ["Unknown", "grey"];
    const having = (role) =>
        pairs.filter((pair) => pair[role]?.node === host.name);
    const draining =
        host.state === "standby" &&
        having("primary").length + having("standby").length > 0;

    return (
        <Section
            data-host={host.name}
            className={`host ${color}`}
            title={
                <>
                    <ServerIcon className="subtle" /> {host.name}{" "}
                    <Label color={color}>{draining ? "Draining" : state}</Label>
                </>
            }
            controls={!host.vote_only && <DrainButton host={host} />}
        >
            <CardBody isFilled={false}>
                {host.loss ? (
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
                    <p className="subtle">
                        There is no current data about this host.
                    </p>
                )}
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
