// SPDX-License-Identifier: GPL-2.0-or-later
// The menu of a VM, and its dialogs. The dry run says why an action is refused.

import { FormGroup, MenuToggle, TextInput } from "@patternfly/react-core";
import { EllipsisVIcon } from "@patternfly/react-icons";
import { ActionsColumn } from "@patternfly/react-table";
import { useContext, useState } from "react";

import { Confirm, OpenDialog } from "./confirm.jsx";

// kemari-backup.service has the same default.
const BACKUP_DIRECTORY = "/var/backups/kemari";
const BACKUP_DIRECTORY_KEY = "kemari:backup-directory";

function Backup({ args, node, ...props }) {
    const [directory, setDirectory] = useState(
        localStorage.getItem(BACKUP_DIRECTORY_KEY) ?? BACKUP_DIRECTORY,
    );
    const valid = directory.startsWith("/");

    function change(_, value) {
        setDirectory(value);
        localStorage.setItem(BACKUP_DIRECTORY_KEY, value);
    }

    return (
        <Confirm args={valid ? [...args, directory] : null} {...props}>
            <p>
                If the directory has an earlier backup, only the changes are
                copied. The backup is written by{" "}
                {node ?? "a host that has the VM's data"}.
            </p>
            <FormGroup
                label="Absolute path of a directory that all hosts mount"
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

const runs = ({ primary, state }) => primary && state !== "failed";

const ACTIONS = [
    { verb: "Start", command: "start", applies: (pair) => !runs(pair) },
    {
        verb: "Hand over",
        command: "handover",
        applies: runs,
        children: (
            <p>
                The guest pauses briefly, and is not protected until a new
                standby is in sync.
            </p>
        ),
    },
    {
        verb: "Verify",
        command: "verify",
        applies: (pair) => runs(pair) && pair.replicated_disks,
        children: <p>Both hosts read their whole replica, and compare it.</p>,
    },
    { verb: "Back up", command: "backup", applies: () => true, Dialog: Backup },
    {
        verb: "Stop",
        command: "stop",
        applies: (pair) => runs(pair) || pair.target !== "disabled",
        danger: true,
    },
];

export function VmActions({ pair, disabled }) {
    const open = useContext(OpenDialog);
    const items = ACTIONS.filter(({ applies }) => applies(pair)).map(
        ({ verb, command, danger, children, Dialog = Confirm }) => ({
            title: verb,
            onClick: () =>
                open(
                    <Dialog
                        title={`${verb} ${pair.domain ?? pair.name}`}
                        args={[command, pair.name]}
                        node={pair.primary?.node}
                        {...{ verb, danger, children }}
                    />,
                ),
        }),
    );

    return (
        <ActionsColumn
            items={items}
            actionsToggle={({ onToggle, isOpen, toggleRef }) => (
                <MenuToggle
                    ref={toggleRef}
                    variant="plain"
                    aria-label={`Actions for ${pair.name}`}
                    isExpanded={isOpen}
                    isDisabled={disabled}
                    onClick={onToggle}
                    icon={<EllipsisVIcon />}
                />
            )}
        />
    );
}
