// SPDX-License-Identifier: GPL-2.0-or-later
// Formats numbers and times. Times are in the browser's zone.

const formatter = (options) => {
    const { format } = new Intl.DateTimeFormat(undefined, {
        hourCycle: "h23",
        ...options,
    });
    return (time) => format(new Date(time));
};

export const clock = formatter({ timeStyle: "medium" });
export const day = formatter({ dateStyle: "medium" });
export const dayAndClock = formatter({
    dateStyle: "medium",
    timeStyle: "short",
});

export const moment = (time) =>
    day(time) === day(Date.now())
        ? clock(time)
        : `${day(time)}, ${clock(time)}`;

export const capitalize = (text) =>
    text.charAt(0).toUpperCase() + text.slice(1);
export const count = (number, one, many) =>
    `${number} ${number === 1 ? one : many}`;
export const milliseconds = (us) => `${Number((us / 1000).toPrecision(3))} ms`;
export const timeLeft = (s) =>
    s > 120 ? `${Math.round(s / 60)} min left` : `${s} s left`;
