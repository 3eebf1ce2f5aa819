// SPDX-License-Identifier: GPL-2.0-or-later
// Lays out the page.

import "./patternfly.css";
import "./page.css";

import { Alert, Card } from "@patternfly/react-core";
import { Component, useState } from "react";
import { createRoot } from "react-dom/client";

import { OpenDialog } from "./confirm.jsx";
import { Doctor } from "./doctor.jsx";
import { Events } from "./events.jsx";
import { Hosts } from "./hosts.jsx";
import { Jobs } from "./jobs.jsx";
import { followOverview, useOverview } from "./overview.js";
import { Replication } from "./replication.jsx";
import { followStyle, useAdmin } from "./session.js";
import { Busy } from "./status.jsx";
import { Verdict } from "./verdict.jsx";
import { Vms } from "./vms.jsx";

const LONG_LIST = 12;

// A long list of VMs would push the plots and the doctor out of sight.
function Columns({ overview }) {
    const long = overview.pairs.length >= LONG_LIST;
    const rest = (
        <>
            <Replication overview={overview} />
            <Doctor />
        </>
    );

    return (
        <div className="columns">
            <div className="rows">
                <Vms overview={overview} />
                {!long && rest}
            </div>
            <div className="rows">
                <Events incidents={overview.incidents} />
                {long && rest}
            </div>
        </div>
    );
}

function App() {
    const overview = useOverview();
    const admin = useAdmin();
    const [dialog, setDialog] = useState(null);

    if (!overview) {
        return <Busy>Asking the cluster</Busy>;
    }
    return (
        <OpenDialog value={setDialog}>
            <div className="rows">
                <Card>
                    <Verdict overview={overview} />
                </Card>
                {admin && <Jobs />}
                {overview.hosts.length === 0 ? (
                    <Doctor />
                ) : (
                    <>
                        <Hosts overview={overview} />
                        <Columns overview={overview} />
                    </>
                )}
            </div>
            {admin && dialog}
        </OpenDialog>
    );
}

class ErrorBoundary extends Component {
    state = {};

    static getDerivedStateFromError = (error) => ({ error });

    render() {
        return this.state.error ? (
            <Alert isInline variant="danger" title="This page has failed">
                Reload it, or run <code>kemarictl status</code>.{" "}
                {String(this.state.error)}
            </Alert>
        ) : (
            this.props.children
        );
    }
}

followStyle();
followOverview();
createRoot(document.getElementById("app")).render(
    <main tabIndex={-1}>
        <ErrorBoundary>
            <App />
        </ErrorBoundary>
    </main>,
);
