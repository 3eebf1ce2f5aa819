# SPDX-License-Identifier: GPL-2.0-or-later
"""Follows the VM's backups: their labels, their pruning, and the undo."""

import dataclasses
import json
import re

from kmrtest.administrator import images
from kmrtest.administrator.world import disks_in, read
from kmrtest.lab import cluster, pair


def _is_undo(name):
    return name.endswith("-undo")


def _content(path):
    """Maps each target to (image, ledger). An undo point may lack some."""
    return {target: (disk.image, images.ledger_of(image))
            for target, disk in disks_in(read(path / "domain.xml")).items()
            if disk.writable and ((image := path / f"{target}.qcow2").exists()
                                  or not _is_undo(path.name))}


class Backups:
    def __init__(self, places, model):
        self.places, self.model = places, model
        self.store = places.outside / "backup" / places.vm
        self.names = []  # These existed after the last step, oldest first.
        self.labels = {}  # This maps each label to a name.
        self.undo = []  # `restore --undo` must bring one of these data back.
        self.ledgers = []  # These are in some backup, or in a site's copy.

    @property
    def newest(self):
        return max((name for name in self.names if not _is_undo(name)),
                   default=None)

    # A name has a time in it, so a step for a replay has its number instead.

    def numbered(self, step):
        command = step.command
        for number, name in enumerate(self.names, 1):
            command = command.replace(f"--from={name}", f"--from=@{number}")
        return dataclasses.replace(step, command=command)

    def named(self, step):
        names = dict(enumerate(self.names, 1))
        return dataclasses.replace(step, command=re.sub(
            r"(?<=--from=)@(\d+)", lambda at: names.get(int(at[1]), at[0]),
            step.command))

    def follow_rename(self):
        """Lets the chain continue under the new name, as the manual says."""
        old, self.store = self.store, self.store.with_name(self.places.vm)
        if old.exists():
            old.rename(self.store)
        self.model.backups = {
            self.store / path.name if path.parent == old else path: content
            for path, content in self.model.backups.items()}

    def follow(self, step, before, resumes, preview, result, outdated):
        """`resumes` says that the step goes on with an unfinished operation,
        and `outdated` that the other site has newer data than this one."""
        now = [path.name for path in self.places.backups()]
        new = [name for name in now if name not in self.names]
        gone = [name for name in self.names if name not in now]
        if gone:
            self._check_pruning(step, now, gone, preview)
        if step.name == "restore":
            self._follow_undo_points(step, before, new, resumes or outdated)
            # The restore overwrites this site's data, and not the newest.
            states = ([before.data_on(step.node)] if outdated
                      else self.model.allowed)
            self._follow_restore(step, states, resumes, preview, result)
        elif step.kind == "backup --run" and result.status == 0:
            self._check_export(step, result.output)
        if step.name in ("backup", "restore"):
            self._check_list(step, now, new, result)
        self.names = now

    def _chosen(self, step):
        wanted = step.options.get("--from", self.newest)
        return self.labels.get(wanted, wanted)

    def _check_pruning(self, step, now, gone, preview):
        assert step.has("--keep"), f"lost backup: {gone} is gone"
        chains = sum(name.endswith("-full") for name in now)
        assert chains >= int(step.options["--keep"]), \
            f"lost backup: only {now} are left"
        # An undo point has writes that are in no other file.
        for name in filter(_is_undo, gone):
            if name in preview.output:
                self.model.give_up([ledger for _, ledger in self.model.backups[
                    self.store / name].values()])

    def _follow_undo_points(self, step, before, new, may_differ):
        model = self.model
        for name in new:
            content = _content(self.store / name)
            data = dict(content.values())
            # The disks of an unfinished restore can be a mixture.
            assert model.matching(data) or may_differ and data.items() <= (
                before.data_on(step.node).items()), (
                f"wrong undo: {name} has {data}, but must have one of "
                f"{model.allowed}")
            model.backups[self.store / name] = content

    def _follow_restore(self, step, states, resumes, preview, result):
        """The disks had one of the `states` before the step."""
        model, undoes = self.model, step.has("--undo")
        shown = re.search(r"backup (\S+) is intact",
                          preview.output if preview else "")
        if shown and undoes:
            data = dict(model.backups[self.store / shown[1]].values())
            assert any(data.items() <= state.items() for state in self.undo), \
                f"wrong undo: it has {data}, but must have one of {self.undo}"
        elif shown:
            assert shown[1] == self._chosen(step), \
                f"wrong backup: {shown[1]} is not {self._chosen(step)}"
            if not resumes:
                # A restore that has failed may not have changed anything.
                self.undo = self.undo * bool(result.status) + [
                    dict(state) for state in states]

    def _check_export(self, step, output):
        saved = self.model.backups[self.store / self._chosen(step)]
        wanted = {target: ledger for target, (_, ledger) in saved.items()}
        found = dict(re.findall(r"^(\w+) has (.*)$", output, re.MULTILINE))
        assert found == wanted, \
            f"wrong backup: the export has {found}, and not {wanted}"

    def _labels_after(self, step, new):
        labels, options = dict(self.labels), step.options
        labels.pop(options.get("--unlabel"), None)
        if "--label" in options:
            name = (self._chosen(step) if "--from" in options
                    else max(new, default=None))
            labels = {label: each for label, each in labels.items()
                      if each != name} | {options["--label"]: name}
        return labels

    def _check_list(self, step, now, new, result):
        if step.kind in ("backup", "backup --keep") and result.status == 0:
            assert new, "no effect: there is no new backup"
        done = cluster.in_node(
            pair.powered_nodes()[0], "kemarictl", "backup", self.places.name,
            f"{self.places.shared}/backup", "--list", "--output-as=json")
        listed = json.loads(done.stdout or '{"backups": []}')["backups"]
        assert [each["name"] for each in listed] == now, \
            f"wrong list: {done.stdout}{done.stderr} is not {now}"
        labels = {each["label"]: each["name"] for each in listed
                  if each["label"]}
        allowed = [self._labels_after(step, new)]
        allowed += [self.labels] * bool(result.status)
        assert labels in allowed, \
            f"lost backup: the labels are {labels}, and not one of {allowed}"
        self.labels = labels

    def check(self):
        self.ledgers = []
        for path in self.places.backups() + self.places.backups("*/*/*"):
            content = _content(path)
            self.model.check_backup(path, content)
            self.ledgers += [ledger for _, ledger in content.values()]
