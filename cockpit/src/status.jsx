// SPDX-License-Identifier: GPL-2.0-or-later
// Shows a severity by shape and by color.

import { Icon, Spinner } from "@patternfly/react-core";
import {
    CheckCircleIcon,
    ExclamationCircleIcon,
    ExclamationTriangleIcon,
    InfoCircleIcon,
    MinusCircleIcon,
    QuestionCircleIcon,
} from "@patternfly/react-icons";

const ICONS = {
    ok: [CheckCircleIcon, "success"],
    info: [InfoCircleIcon, "info"],
    warning: [ExclamationTriangleIcon, "warning"],
    critical: [ExclamationCircleIcon, "danger"],
    neutral: [MinusCircleIcon],
    unknown: [QuestionCircleIcon],
};

export function StatusIcon({ severity = "unknown" }) {
    const [Shape, status] = ICONS[severity] ?? ICONS.unknown;
    return (
        <Icon
            isInline
            status={status}
            className="subtle"
            role="img"
            aria-label={severity}
        >
            <Shape />
        </Icon>
    );
}

export function Status({ severity, children }) {
    return (
        <div className="status">
            <StatusIcon severity={severity} />
            <div>{children}</div>
        </div>
    );
}

export function Busy({ children }) {
    return (
        <p role="status">
            <Spinner isInline aria-label="Busy" /> {children}
        </p>
    );
}

// A VM that is stopped or without a standby on purpose is OK, but not green.
export function severityOf(pair) {
    return pair.verdict === "ok" && pair.state !== "protected"
        ? "neutral"
        : pair.verdict;
}
