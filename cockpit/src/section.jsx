// SPDX-License-Identifier: GPL-2.0-or-later
// A card with a heading, and optional controls beside it.

import { Card, CardTitle } from "@patternfly/react-core";

export function Section({ title, controls, children, ...props }) {
    return (
        <Card isCompact {...props}>
            <div className="section-header">
                <CardTitle component="h2">{title}</CardTitle>
                {controls}
            </div>
            {children}
        </Card>
    );
}
