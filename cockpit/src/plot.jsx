// SPDX-License-Identifier: GPL-2.0-or-later
// Draws one value over time.

import "uplot/dist/uPlot.min.css";

import { useEffect, useRef } from "react";
import uPlot from "uplot";

import { clock } from "./format.js";
import { useDark } from "./session.js";

const HEIGHT = 150;
const MIN_SPAN_S = 60;

function options(element, format) {
    const style = getComputedStyle(element);
    const color = (name) => style.getPropertyValue(`--pf-t--global--${name}`);
    const axis = {
        font: `12px ${style.fontFamily}`,
        stroke: color("text--color--subtle"),
        grid: { stroke: color("border--color--default"), width: 1 },
        ticks: { show: false },
    };

    return {
        width: element.clientWidth,
        height: HEIGHT,
        legend: { show: false },
        cursor: { show: false },
        scales: {
            x: {
                range: (_, first, last) => [
                    Math.min(first, last - MIN_SPAN_S),
                    last,
                ],
                time: false,
            },
            y: { range: (_, _min, max) => [0, max * 1.2 || 1000] },
        },
        axes: [
            {
                ...axis,
                size: 24,
                space: 75,
                incrs: [20, 30, 60, 120, 300, 600],
                grid: { show: false },
                values: (_, times) => times.map((s) => clock(s * 1000)),
            },
            {
                ...axis,
                size: 68,
                values: (_, values) =>
                    values.map((value) => (value ? format(value) : "0")),
            },
        ],
        series: [
            {},
            {
                stroke: color("color--brand--default"),
                fill: "#2b9af326",
                width: 2,
                points: { show: false },
            },
        ],
    };
}

// `times` are Unix times. A value of null leaves a gap.
export function Plot({ id, title, times, values, format }) {
    const element = useRef();
    const plot = useRef();
    const dark = useDark();
    const latest = values.at(-1) ?? null;

    useEffect(() => {
        const observer = new ResizeObserver(([{ contentRect }]) =>
            plot.current.setSize({ width: contentRect.width, height: HEIGHT }),
        );

        plot.current = new uPlot(
            options(element.current, format),
            [times, values],
            element.current,
        );
        observer.observe(element.current);
        return () => {
            observer.disconnect();
            plot.current.destroy();
        };
    }, [dark]);
    useEffect(() => plot.current.setData([times, values]), [times, values]);

    return (
        <figure id={id}>
            <figcaption className="spread">
                {title} <b>{latest === null ? "No data" : format(latest)}</b>
            </figcaption>
            <div
                ref={element}
                role="img"
                aria-label={`The peak is ${format(Math.max(0, ...values))}.`}
            />
        </figure>
    );
}
