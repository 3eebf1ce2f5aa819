// SPDX-License-Identifier: GPL-2.0-or-later
// The dialog that turns a domain of this host's libvirt into a protected VM.

import {
    FormGroup,
    FormSelect,
    FormSelectOption,
} from "@patternfly/react-core";
import { useState } from "react";

import { query, useAnswer } from "./commands.js";
import { Confirm } from "./confirm.jsx";

const EXTRAS = {
    "--save": "Pause the guest while its memory is saved and restored",
    "--reboot": "Shut the guest down, and boot it again",
    "--disks=replicated": "Replicate the disks, even if they seem shared",
};
const NO_DOMAIN =
    "This host has no VM to adopt. Open this page on the host whose libvirt has the VM.";

export function Adopt() {
    const answer = useAnswer(() => query("domains"), "domains");
    const domains = answer?.data?.domains;
    const [vm, setVm] = useState("");
    const name = domains?.find((domain) => domain.vm === vm)?.name;

    return (
        <Confirm
            title={`Adopt ${name || "a VM"}`}
            verb="Adopt"
            args={vm ? ["adopt", vm] : null}
            obstacle={domains?.length === 0 ? NO_DOMAIN : answer?.error}
            extras={EXTRAS}
        >
            <p>
                The VM moves from this host's libvirt into the cluster, and gets
                a standby on another host.
            </p>
            <FormGroup label="Virtual machine" fieldId="domain">
                <FormSelect
                    id="domain"
                    value={vm}
                    isDisabled={!domains}
                    onChange={(_, value) => setVm(value)}
                >
                    <FormSelectOption
                        isPlaceholder
                        value=""
                        label={domains ? "Select a VM" : "Asking libvirt"}
                    />
                    {domains?.map((domain) => (
                        <FormSelectOption
                            key={domain.vm}
                            value={domain.vm}
                            label={`${domain.name} (${domain.running ? "running" : "shut off"})`}
                        />
                    ))}
                </FormSelect>
            </FormGroup>
        </Confirm>
    );
}
