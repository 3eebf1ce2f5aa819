// SPDX-License-Identifier: GPL-2.0-or-later
// The dialog that turns a domain of this host's libvirt into a protected VM.

import {
    Checkbox,
    FormGroup,
    FormSelect,
    FormSelectOption,
} from "@patternfly/react-core";
import { useState } from "react";

import { query, useAnswer } from "./commands.js";
import { Confirm } from "./confirm.jsx";

const OPTIONS = {
    "--reboot": [
        "Reboot the guest",
        "Without this, the adoption is refused if the guest has to reboot.",
    ],
    "--save": [
        "Pause the guest while its memory is saved and restored",
        "Without this, the adoption is refused if a live migration is impossible.",
    ],
    "--drop-pending": [
        "Drop the changes that await the next boot",
        "Without this or a reboot, the adoption is refused if libvirt has any.",
    ],
    "--allow-guest-changes": [
        "Allow changes that the guest can see",
        "An example is the replacement of QXL video.",
    ],
    "--allow-host-network": [
        "Allow a network that ends at the host",
        "With NAT, for example, each takeover breaks the guest's connections.",
    ],
};
const NO_DOMAIN =
    "This host has no VM to adopt. Open this page on the host whose libvirt has the VM.";

export function Adopt() {
    const answer = useAnswer(() => query("domains"), "domains");
    const domains = answer?.data?.domains;
    const [name, setName] = useState("");
    const [options, setOptions] = useState([]);

    return (
        <Confirm
            title={`Adopt ${name || "a VM"}`}
            verb="Adopt"
            args={name ? ["adopt", name, ...options] : null}
            obstacle={domains?.length === 0 ? NO_DOMAIN : answer?.error}
            danger={options.includes("--reboot")}
            dryRun
        >
            <p>
                The VM moves from this host's libvirt into the cluster, and gets
                a standby on another host.
            </p>
            <FormGroup label="Virtual machine" fieldId="domain">
                <FormSelect
                    id="domain"
                    value={name}
                    isDisabled={!domains}
                    onChange={(_, value) => setName(value)}
                >
                    <FormSelectOption
                        isPlaceholder
                        value=""
                        label={domains ? "Select a VM" : "Asking libvirt"}
                    />
                    {domains?.map((domain) => (
                        <FormSelectOption
                            key={domain.name}
                            value={domain.name}
                            label={`${domain.name} (${domain.running ? "running" : "shut off"})`}
                        />
                    ))}
                </FormSelect>
            </FormGroup>
            {Object.entries(OPTIONS).map(([option, [label, description]]) => (
                <Checkbox
                    key={option}
                    id={`adopt${option}`}
                    label={label}
                    description={description}
                    isChecked={options.includes(option)}
                    onChange={(_, on) =>
                        setOptions(
                            on
                                ? [...options, option]
                                : options.filter((other) => other !== option),
                        )
                    }
                />
            ))}
        </Confirm>
    );
}
