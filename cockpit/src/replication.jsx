// SPDX-License-Identifier: GPL-2.0-or-later
// Plots the hold time and the traffic, from samples that the open page takes.

import {
    CardBody,
    CardFooter,
    FormSelect,
    FormSelectOption,
} from "@patternfly/react-core";
import { useEffect, useState } from "react";

import { query, useAnswer } from "./commands.js";
import { milliseconds } from "./format.js";
import { Plot } from "./plot.jsx";
import { Section } from "./section.jsx";
import { useReader } from "./session.js";

const PAUSE_MS = 4000;
const SPAN_S = 600;
const GAP_S = 20;

// Returns bytes per second, or null if the two samples are of different streams.
function rate(before, after) {
    if (!before || before.node !== after.node || before.bytes > after.bytes) {
        return null;
    }
    const ms = after.mono_ms - before.mono_ms;
    return ms > 0 ? (1000 * (after.bytes - before.bytes)) / ms : before.rate;
}

function append(samples, pairs) {
    const time = Date.now() / 1000;
    const kept = samples.filter(
        (each) => each.time > time - SPAN_S && each.time < time,
    );

    if (time - kept.at(-1)?.time > GAP_S) {
        kept.push({ time: time - 1, streams: [] });
    }
    const streams = pairs
        .filter((pair) => pair.stream)
        .map(({ name, node, stream }) => {
            const before = kept
                .at(-1)
                ?.streams.find((each) => each.name === name);
            const after = { name, node, ...stream };
            return { ...after, rate: rate(before, after) };
        });
    return [...kept, { time, streams }];
}

// The overview has only this host's streams. `streams` asks all hosts, so it
// is only for readers, and rests while nobody looks.
function useSamples(overview, reader) {
    const [samples, setSamples] = useState([]);
    const askAll = reader && !overview.problem;
    const answer = useAnswer(
        () => (askAll && !cockpit.hidden ? query("streams") : {}),
        askAll,
        PAUSE_MS,
    );

    useEffect(() => {
        const source = askAll ? answer?.data : overview;
        setSamples((old) => append(old, source?.pairs ?? []));
    }, [answer]);
    return samples;
}

export function Replication({ overview }) {
    const reader = useReader();
    const samples = useSamples(overview, reader);
    const [chosen, setChosen] = useState("");
    const vm = overview.pairs.some(({ name }) => name === chosen) ? chosen : "";
    const several = !vm && overview.pairs.length > 1;
    const delayed = overview.pairs.filter(
        ({ name, bottleneck }) => bottleneck && (!vm || name === vm),
    );
    const times = samples.map(({ time }) => time);
    const series = (valueOf, combine) =>
        samples.map(({ streams }) => {
            const values = streams
                .filter(({ name }) => !vm || name === vm)
                .map(valueOf)
                .filter((value) => value !== null);
            return values.length > 0 ? values.reduce(combine) : null;
        });

    return (
        <Section
            title="Replication"
            controls={
                overview.pairs.length > 1 && (
                    <FormSelect
                        aria-label="VM to plot"
                        value={vm}
                        onChange={(_, value) => setChosen(value)}
                    >
                        <FormSelectOption value="" label="All VMs" />
                        {overview.pairs.map(({ name }) => (
                            <FormSelectOption
                                key={name}
                                value={name}
                                label={name}
                            />
                        ))}
                    </FormSelect>
                )
            }
        >
            <CardBody className="plots">
                <Plot
                    id="hold-time"
                    title={`Hold time, 99th percentile${several ? " of the worst VM" : ""}`}
                    times={times}
                    values={series(
                        ({ hold_us }) => hold_us.p99,
                        (a, b) => Math.max(a, b),
                    )}
                    format={milliseconds}
                />
                <Plot
                    id="traffic"
                    title="Checkpoint traffic"
                    times={times}
                    values={series(
                        (stream) => stream.rate,
                        (a, b) => a + b,
                    )}
                    format={cockpit.format_bytes_per_sec}
                />
            </CardBody>
            {delayed.length > 0 && (
                <CardBody id="bottlenecks">
                    {delayed.map(({ name, bottleneck }) => (
                        <div key={name}>
                            The output of {name} waits most for{" "}
                            {bottleneck.text} ({bottleneck.percent}% of the
                            delay).
                        </div>
                    ))}
                </CardBody>
            )}
            {!reader && (
                <CardFooter className="subtle">
                    Without administrative access, the plots cover only the VMs
                    that run on {overview.node}.
                </CardFooter>
            )}
        </Section>
    );
}
