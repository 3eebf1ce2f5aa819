// SPDX-License-Identifier: GPL-2.0-or-later
// The menu of a VM, and its dialogs. An open dialog follows the VM's state.

import { FormGroup, MenuToggle, TextInput } from "@patternfly/react-core";
import { EllipsisVIcon } from "@patternfly/react-icons";
import { ActionsColumn } from "@patternfly/react-table";
import { useContext, useState } from "react";

import { Confirm, OpenDialog } from "./confirm.jsx";
import { useOverview } from "./overview.js";

// kemari-backup.service has the same default.
const BACKUP_DIRECTORY = "/var/backups/kemari";
const BACKUP_DIRECTORY_KEY = "kemari:backup-directory";

function Handover({ pair, ...props }) {
    return (
        <Confirm args={["handover", pair.name]} {...props}>
            <p>
                The guest moves from <b>{pair.primary?.node}</b> to{" "}
                <b>{pair.standby?.node}</b>. It pauses briefly, and keeps its
                connections. It is then not protected until a new standby is in
                sync.
            </p>
        </Confirm>
    );
}

function Verify({ pair, ...props }) {
    return (
        <Confirm args={["verify", pair.name]} {...props}>
            <p>
                Both hosts read their whole replica, and compare it. The VM
                stays protected, and no data is changed.
            </p>
        </Confirm>
    );
}

function Backup({ pair, ...props }) {
    const [directory, setDirectory] = useState(
        localStorage.getItem(BACKUP_DIRECTORY_KEY) ?? BACKUP_DIRECTORY,
    );
    const valid = directory.startsWith("/");

    function change(_, value) {
        setDirectory(value);
        localStorage.setItem(BACKUP_DIRECTORY_KEY, value);
    }

    return (
        <Confirm
            args={valid ? ["backup", pair.name, directory] : null}
            {...props}
        >
            <p>
                The guest keeps running and keeps its standby. If the directory
                has an earlier backup, only the changes are copied.
            </p>
            <FormGroup
                label={`Absolute path of an existing directory on ${pair.primary?.node}`}
                fieldId="directory"
            >
                <TextInput
                    id="directory"
                    value={directory}
                    validated={valid ? "default" : "error"}
                    onChange={change}
                />
            </FormGroup>
        </Confirm>
    );
}

// These functions only explain early what kemarictl would refuse.
const needsStandby = (pair) =>
    pair.state !== "protected" && "The VM has no standby in sync.";
const needsReplicas = (pair) =>
    needsStandby(pair) ||
    (!pair.replicated_disks && "The VM has no replicated disks.");
const needsLocalGuest = ({ primary }, node) =>
    primary
        ? primary.node !== node &&
          `Use this page on ${primary.node}, where the VM runs.`
        : "The VM is not running.";

const ACTIONS = [
    { verb: "Hand over", Dialog: Handover, obstacle: needsStandby },
    { verb: "Verify", Dialog: Verify, obstacle: needsReplicas },
    { verb: "Back up", Dialog: Backup, obstacle: needsLocalGuest },
];

function VmDialog({ name, verb, Dialog, obstacle }) {
    const { pairs, node } = useOverview();
    const pair = pairs.find((each) => each.name === name) ?? { name };

    return (
        <Dialog
            pair={pair}
            verb={verb}
            title={`${verb} ${name}`}
            obstacle={obstacle(pair, node)}
        />
    );
}

export function VmActions({ pair, node }) {
    const open = useContext(OpenDialog);
    const items = ACTIONS.map((action) => {
        const obstacle = action.obstacle(pair, node);
        return {
            title: action.verb,
            description: obstacle,
            isDisabled: Boolean(obstacle),
            onClick: () => open(<VmDialog name={pair.name} {...action} />),
        };
    });

    return (
        <ActionsColumn
            items={items}
            actionsToggle={({ onToggle, isOpen, toggleRef }) => (
                <MenuToggle
                    ref={toggleRef}
                    variant="plain"
                    aria-label={`Actions for ${pair.name}`}
                    isExpanded={isOpen}
                    isDisabled={pair.state === "unknown"}
                    onClick={onToggle}
                >
                    <EllipsisVIcon />
                </MenuToggle>
            )}
        />
    );
}
