# SPDX-License-Identifier: GPL-2.0-or-later
"""Takes steps on one VM, keeps the model, and checks the invariants."""

import functools
import math
import re
import string
import time
from pathlib import Path

from kmrtest.administrator import (advice, chores, effects, guest, images,
                                   pacemaker, setup, terminal)
from kmrtest.administrator.backups import Backups
from kmrtest.administrator.model import Model
from kmrtest.administrator.other_site import OtherSite
from kmrtest.administrator.removal import Neighbors, Removal
from kmrtest.administrator.step import CONSENT, Step
from kmrtest.administrator.world import (RECOVERED, Places, World, disks_in,
                                         image_at, settled, stalls, vm_id)
from kmrtest.lab import cluster, pair
from kmrtest.lab.ledger import NODES
from kmrtest.wait import wait_for

NEEDS_CONSENT = 2  # This is the exit status of a preview without CONSENT.
# These steps change files behind Kemari's back. A command looks at them itself,
# but the status has only the hosts' survey, which is repeated every 20 s.
TAMPERING = ("damage", "delete-images", "empty-image", "move-aside")
SURVEY_S = 25


@functools.cache
def _help(command):
    return pair.output(pair.powered_nodes()[0], f"kemarictl {command} --help")


class Session:
    def __init__(self, tally):
        self.tally = tally
        self.places = Places("web")
        RECOVERED.clear()
        setup.prepare_lab()
        self.model = Model(setup.create_files(self.places))
        self.other_site = OtherSite(self.places)
        self.backups = Backups(self.places, self.model)
        self.neighbors = Neighbors(self.places)
        self.steps = []
        self.advice = []  # The last command's output suggests these steps.
        self.refused = set()  # These were refused since the last change.
        self.last_command = None
        self.last_home = "node1"  # The guest has last run here.
        # The replicas' histories tell which is current, whatever the origin.
        self.has_history = True
        self.saved = None  # The administrator has kept this World's CIB.
        self.tampered_at = -math.inf
        pacemaker.create_service()
        neighbor = setup.create_neighbor(self.places)
        pair.on("node1", "kemarictl", "define", "--disks=replicated",
                f"{self.places.shared}/domain.xml")
        self.world = World(self.places)
        chores.Chores(self, "node1").create_resource()
        pair.wait_protected(vm=self.places.vm)
        self.observe()
        self.neighbors.add(neighbor, self.world)
        self.check()
        self.write()

    @property
    def unfinished(self):
        return any(each["vm"] == self.places.vm
                   for each in self.world.operations)

    def take(self, step):
        """Returns the step's outcome, which is one of tally.OUTCOMES."""
        self.steps.append(self.backups.numbered(step))
        print(f"{time.strftime('%T')} step {len(self.steps)}: {self.steps[-1]}")
        step = self.backups.named(step)
        if step.name == "attach":
            self.provide_image(step)
        for directory in re.findall(r"/\S*/step\d+", step.command):
            for node in self.world.nodes:
                pair.on(node, "mkdir", "-p", directory)
        before, began = self.world.fingerprint(), time.monotonic()
        is_advised = not step.rival and advice.is_in_status(step, self.world)
        result = self.command(step) if step.is_kemarictl else self.chore(step)
        changed = self.world.changes_since(before)
        outcome = ("interrupted" if result.interrupted else
                   "succeeded" if result.status == 0 else
                   "failed" if changed else "refused")
        print(f"  {outcome}; {self.world.state}, with the guest on "
              f"{self.world.guest} {self.world.pair.get('reason', '')}")
        self.count(step, outcome)
        if is_advised and outcome == "refused":
            self.check_withdrawn(step, began, result.output)
        self.check()
        if changed:
            self.refused.clear()
            self.write()
        else:
            self.refused.add(step.kind)
        # After an advised repair, the refused command deserves another try.
        repaired = step in self.advice and step.name in advice.REPAIRS
        self.advice = (self.steps[-2:-1] if repaired else
                       advice.in_output(step, result, self.world))
        return outcome

    def count(self, step, outcome):
        self.tally.outcomes[step.kind, outcome] += 1
        if step.rival:
            self.tally.outcomes["(two at once)", outcome] += 1
        if step.is_kemarictl:
            if self.last_command:
                self.tally.pairs[self.last_command, step.kind] += 1
            self.last_command = step.kind

    def observe(self, interrupted=False):
        # A task that an interrupted command has just sent has yet to show.
        self.world = settled(self.places, None if interrupted else self.world)
        self.last_home = self.world.guest or self.last_home
        if self.world.guest or self.world.plain:
            self.has_history = not self.world.plain
        if self.other_site.record["vm"] != self.places.vm:
            self.backups.follow_rename()
            self.other_site = OtherSite(self.places)
        if self.world.definition:
            (self.places.outside / "domain.xml").write_text(
                self.world.definition)

    def write(self):
        if self.world.guest:
            letter = string.ascii_lowercase[len(self.steps) % 26]
            for image, ledger in guest.write(self.world, letter).items():
                self.model.acknowledge(image, ledger)

    # The steps

    def chore(self, step):
        method = getattr(chores.Chores(self, step.node),
                         step.name.replace("-", "_"))
        before = self.world
        self.has_history &= step.name != "install"
        result = method(*step.words[1:]) or terminal.Result()
        if step.name in TAMPERING:
            self.tampered_at = time.monotonic()
        self.observe()
        if step.name == "guest-shutdown":
            effects.check_guest_shutdown(before, self.world)
        return result

    def command(self, step):
        preview = self.preview(step)
        before, fingerprint = self.world, self.world.fingerprint()
        boot, resumes = before.boot(), self.unfinished and not before.guest
        removal = step.name == "undefine" and Removal(self, step, preview)
        if step.name == "site promote" and self.other_site.is_ahead():
            self.model.replace(self.other_site.data, certain=True)
        result, *rivals = self.run(step)
        if step.node not in pair.powered_nodes():
            chores.confirm_lost(self.places, step.node)
        if step.name == "recover":
            self.follow_recovery(step, before, result)
        self.observe(result.interrupted)
        self.backups.follow(step, before, resumes, preview, result,
                            outdated=self.other_site.is_ahead())
        if removal:
            removal.follow(result)
        if step.kind in effects.QUERIES:
            self.check_unchanged("query", fingerprint)
        elif (preview and preview.status not in (0, NEEDS_CONSENT)
              and result.status != 0 and not (result.interrupted or rivals)):
            self.check_unchanged("refusal", fingerprint)
        elif preview and step.consents:
            self.consent(step, before, preview.output, result)
        if step.interruption == "POWER":
            return result
        if result.status == 0:
            effects.check_boot(step, boot, self.world)
        # A rival may undo the effect, or make a change that is not the step's.
        if not rivals and result.status == 0:
            effects.check(step, before, self.world)
        if result.status == 0 or (not rivals
                                  and self.world.changes_since(fingerprint)):
            effects.check_promise(step, result.output, self.world)
        if not rivals or step.rival.is_kemarictl:  # pcs has no preview.
            pacemaker.check_service(before, self.world, "".join(
                each.output for each in [result, *rivals]))
        return result

    def run(self, step):
        """Returns the Results of the command, and of its rival if it has one.

        No rival changes data, so the model has only the first to follow.
        """
        is_stalled = functools.partial(stalls, self.places)
        if step.rival:
            return terminal.run_both(step, step.rival, step.lag_ms, is_stalled)
        return [terminal.run(step, is_stalled)]

    def follow_recovery(self, step, before, result):
        """Checks a new VM's images. A clone becomes a neighbor."""
        plan = re.search(r"Plan: (.+) is made from \S*/(\S+),", result.output)
        if not plan:
            return
        vm, node = vm_id(plan[1]), pair.powered_nodes()[0]
        xml = cluster.in_node(node, "kemarictl", "dumpxml", vm).stdout
        assert xml or result.status, "no effect: nothing was recovered"
        saved = self.model.backups[self.backups.store / plan[2]]
        made = disks_in(xml)
        for target, (image, ledger) in saved.items() if xml else ():
            path = made[target].path
            found = images.ledger_of(self.places.stored(step.node, path))
            assert found == ledger, f"wrong data: {path} has {found}"
            RECOVERED[path] = image
        if xml and step.has("--as"):
            self.neighbors.add(vm, World(self.places))
        elif xml:
            assert not before.definition, "lost data: a VM was replaced"
            self.model.replace(dict(saved.values()), certain=True)
            self.last_home, self.has_history = step.node, False

    def provide_image(self, step):
        """Creates a new disk's image. An old one is taken as it is."""
        world = self.world
        name = re.search(r"\w+\.qcow2", step.command)
        if not name or not world.guest or name[0] in world.data_on(world.guest):
            return
        image, files = name[0], world.files[world.guest]
        xml = self.places.outside / step.words[-1].rpartition("/")[2]
        xml.write_text(re.sub("(?<=file=')[^']*", self.places.path(image),
                              xml.read_text()))
        if image not in self.model.newest:
            files[image] = image.replace(".qcow2", f"{len(self.steps)}:")
            images.create(self.places.live(world.guest, image), files[image])
        if not self.unfinished or image not in self.model.newest:
            self.model.acknowledge(image, files.get(image, ""))

    def preview(self, step):
        """Returns the Result of the command's preview, or None without one."""
        if not (step.preview or step.consents or step.has("--keep")):
            return None
        if "--dry-run" in _help(step.name):
            command = f"{step.command} --dry-run"
        elif step.consents and step.name != "site promote":
            command = step.command.replace(CONSENT, "")
        else:
            return None
        fingerprint = self.world.fingerprint()
        result = terminal.run(Step(step.node, command))
        self.observe()
        self.check_unchanged("preview", fingerprint)
        return result

    def consent(self, step, before, preview, result):
        """Tells the model what the administrator has read and accepted."""
        model, done = self.model, result.status == 0
        local = before.data_on(step.node)
        if not (done or result.interrupted or self.unfinished
                or before.files != self.world.files):
            return
        names = re.findall(r"backup (\S+) is intact", preview)
        if step.name == "restore" and names:
            backup = self.backups.store / names[0]
            preview = re.sub(r"/\S+\.qcow2", lambda path: image_at(path[0]),
                             preview)
            targets = {target: disk.image for target, disk
                       in before.disks.items() if disk.writable}
            data = model.restored(backup, targets, preview)
            for target in re.findall(r"(\w+) may be stale", preview):
                data[targets[target]] = local[targets[target]]
            model.replace(data, done)
        elif step.name == "force-boot":
            # The choice does not bind plain libvirt, nor a later origin.
            model.replace({image: local[image] for image in before.writable},
                          done and before.has_resource)
        for node in NODES:
            if (f"replica on {node}" in preview
                    and (node == step.node) == (step.name == "discard")):
                model.give_up([before.data_on(node)[image]
                               for image in before.writable])

    # The invariants

    def check_withdrawn(self, step, advised_at, refusal):
        """The status has advised a refused step. It must not have known yet."""
        if self.unfinished and any(node in refusal for node in NODES
                                   if node not in self.world.nodes):
            return  # The operation's record says what to do when that is back.
        assert advised_at < self.tampered_at + SURVEY_S, \
            f"bad advice: the status has advised `{step.command}`"
        wait_for(f"the status to withdraw its bad advice, `{step.command}`",
                 lambda: not advice.is_in_status(step, World(self.places)),
                 2 * SURVEY_S, 1)
        self.observe()

    def check_unchanged(self, what, before):
        changes = self.world.changes_since(before)
        assert not changes, f"the {what} has changed {changes}"

    def check(self):
        world, model = self.world, self.model
        guests = list(world.guests)
        # With a final copy, that site may start the guest at any moment.
        if self.other_site.runs or self.other_site.final_copy():
            guests.append("the other site")
        assert len(guests) <= 1, f"the guest runs twice: on {guests}"
        if world.guest:
            model.check_guest(world.guest, world.data_on(world.guest))
        if world.protected:
            assert world.guest and world.standby in world.qemus, \
                f"not protected: the QEMUs are {world.qemus}"
            ours, theirs = map(world.data_on, (world.guest, world.standby))
            assert ours == theirs, (f"not protected: the guest has {ours}, "
                                    f"but its standby has {theirs}")
        self.neighbors.check(world)
        self.backups.check()
        theirs = self.neighbors.files()
        model.check_stored(self.backups.ledgers + [
            ledger for node, files in world.files.items()
            for name, ledger in files.items()
            if str(Path(self.places.path(name))) not in theirs])
