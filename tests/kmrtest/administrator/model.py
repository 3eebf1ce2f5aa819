# SPDX-License-Identifier: GPL-2.0-or-later
"""The reference model: what each disk and each backup must contain.

It does not predict whether a command succeeds. It learns only from the guest's
writes, and from what the administrator was shown and has accepted. "Data" is a
dict from an image's name to its ledger; see images.py.
"""


class Model:
    def __init__(self, data):
        # A guest must run with one of these. There are several only while the
        # outcome of a command is open.
        self.allowed = [dict(data)]
        # Each of these ledgers must be in some file.
        self.promised = set(data.values())
        # This maps a backup's path to {target: (image, ledger)}.
        self.backups = {}

    @property
    def newest(self):
        return self.allowed[-1]

    def matching(self, data):
        """Returns those allowed states that do not contradict `data`."""
        return [state for state in self.allowed
                if all(state.get(image, ledger) == ledger
                       for image, ledger in data.items())]

    # What happens

    def acknowledge(self, image, ledger):
        """Notes a write, or the data with which a disk is attached."""
        for state in self.allowed:
            state[image] = ledger
        self.promised.discard(ledger[:-1])
        self.promised.add(ledger)

    def replace(self, data, certain):
        """Notes that the administrator has chosen other data for the guest."""
        changed = [state | data for state in self.allowed]
        self.allowed = changed if certain else self.allowed + changed

    def give_up(self, ledgers):
        """Notes the consent to overwrite the files that have these ledgers."""
        self.promised = self.missing(ledgers) | set(self.newest.values())

    def delete(self, ledgers):
        """Notes the consent to delete files, even with the newest data."""
        self.promised = self.missing(ledgers)

    def forget(self, images):
        """Notes that these images have ceased to exist."""
        for state in self.allowed:
            for image in images:
                state.pop(image, None)

    def restored(self, backup, targets, preview):
        """Returns the data that a restore may write, by its preview.

        `targets` maps the VM's writable targets to their images. The preview
        must name each image, and any other image from which its data comes.
        """
        return {targets[target]: ledger
                for target, (image, ledger) in self.backups[backup].items()
                if target in targets and targets[target] in preview
                and image in preview}

    # The invariants

    def check_guest(self, node, data):
        states = self.matching(data)
        assert states, (f"wrong data: the guest runs on {node} with {data}, "
                        f"but must have one of {self.allowed}")
        self.allowed = [states[-1] | data]

    def check_backup(self, path, content):
        if path not in self.backups:
            assert self.matching(dict(content.values())), (
                f"wrong backup: {path} has {content}, but must have one of "
                f"{self.allowed}")
        assert self.backups.setdefault(path, content) == content, \
            f"wrong backup: {path} had {self.backups[path]}, and has {content}"

    def missing(self, ledgers):
        return {promise for promise in self.promised
                if not any(each.startswith(promise) for each in ledgers)}

    def check_stored(self, ledgers):
        assert not (lost := self.missing(ledgers)), \
            f"lost data: no file has {sorted(lost)}, and nobody has consented"
