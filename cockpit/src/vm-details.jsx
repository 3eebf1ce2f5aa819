// SPDX-License-Identifier: GPL-2.0-or-later
// The expanded row of a VM.

import { Timeline, isMajor } from "./events.jsx";
import { dayAndClock, milliseconds } from "./format.js";

const EVENTS = 3;

const when = (unixTime) =>
    unixTime ? dayAndClock(unixTime * 1000) : "None known";
const quantiles = (us) =>
    us?.max > 0 &&
    `${milliseconds(us.p50)} median, ${milliseconds(us.max)} at most`;
const instance = (side) =>
    side &&
    [side.node, side.qemu && `QEMU ${side.qemu}`].filter(Boolean).join(", ");

function disksOf({ replicated_disks: replicated, reserved }) {
    if (!replicated) {
        return reserved ? "Reserved" : "Shared";
    }
    return [
        `Replicated, current on ${replicated.current.join(" and ") || "no host"}`,
        ...replicated.disks.map((disk) => disk.text),
        ...replicated.replicas.flatMap((replica) => [
            replica.text,
            ...(replica.choices ?? []),
        ]),
    ].join("\n");
}

function spareOf({ spare, spare_plan: plan }) {
    if (!spare) {
        return plan?.permanent && (plan.reason || "None");
    }
    const state = {
        copying: `copying ${spare.progress}%`,
        following: `${milliseconds(spare.lag_ms * 1000)} behind`,
    };
    return `${instance(spare)}: ${state[spare.state] ?? spare.state}`;
}

function trafficOf({ bytes_per_s, link_mbit, link_permille }) {
    const rate = `${((bytes_per_s * 8) / 1e6).toFixed(1)} Mbit/s`;

    return link_mbit ? `${rate}, ${link_permille / 10}% of the link` : rate;
}

function factsOf(pair) {
    return Object.entries({
        "State since": pair.since && dayAndClock(pair.since),
        Primary: instance(pair.primary),
        Standby: instance(pair.standby),
        Spare: spareOf(pair),
        Network: pair.network?.reason || pair.network?.state,
        Display: pair.display && `${pair.display} on ${pair.primary?.node}`,
        Disks: disksOf(pair),
        "Last verification": pair.verify && when(pair.verify.verified),
        "Last backup": when(pair.last_backup),
        Traffic: pair.cost && trafficOf(pair.cost),
        Frozen: pair.cost && `${pair.cost.frozen_permille / 10}% of the time`,
        "Freeze time": quantiles(pair.freeze_us),
        Acknowledgment: quantiles(pair.ack_us),
    }).filter(([, value]) => value);
}

export function VmDetails({ pair, incidents }) {
    return (
        <div className="rows vm-details">
            {pair.state !== "unknown" && (
                <dl className="facts">
                    {factsOf(pair).map(([term, value]) => (
                        <div key={term}>
                            <dt>{term}</dt>
                            <dd>{value}</dd>
                        </div>
                    ))}
                </dl>
            )}
            <Timeline
                incidents={incidents
                    .filter(({ vm }) => vm === pair.name)
                    .filter(isMajor)
                    .slice(-EVENTS)}
            />
        </div>
    );
}
