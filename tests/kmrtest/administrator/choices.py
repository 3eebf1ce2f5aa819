# SPDX-License-Identifier: GPL-2.0-or-later
"""Chooses the administrator's next step.

Any command of kemarictl can come in any state, but one that can succeed is more
likely. Other steps are offered only if Kemari can be blamed for what follows:
the administrator never destroys the last copy of some data unless advised to.
"""

import dataclasses
import random
import re
import shlex

from kmrtest.administrator import advice, effects, pacemaker
from kmrtest.administrator.step import CONSENT, Step
from kmrtest.administrator.world import ROOT, SERVICE, disks_in
from kmrtest.lab.ledger import NODES

DATA_IMAGES = ("logs.qcow2", "mail.qcow2", "shop.qcow2")
TARGETS = ("sdb", "sdc")
NAMES = ("web", "101-web", "Windows 10", "web.2-clone",
         """Bob's "<db>" & $(exit); café""")
CLONES = ("trial", "web-clone", "Copy of web")
LABELS = ("good", "before the update", "../$(exit) 'é'", "-1")
INTERRUPTIONS = {"SIGKILL": 6, "SIGINT": 4, "SIGHUP": 3, "POWER": 5}
# An interruption comes within so many lines of a command's output.
LINES = {"adopt": 12, "release": 7, "restore": 16, "backup": 3, "grow": 3,
         "attach": 5, "detach": 3, "cd": 3, "drain": 7, "upgrade": 9,
         "start": 1, "stop": 1, "site sync": 3, "site demote": 9,
         "site promote": 12, "provision": 4, "recover": 9, "move-disk": 24,
         "reboot": 3, "define": 8, "undefine": 8, "domrename": 1}
# These commands may meet one of the RIVALS, which change no data.
CONTESTED = ("start", "stop", "reboot", "edit", "undefine", "domrename",
             "release", "handover", "drain", "backup", "restore", "grow",
             "attach", "detach", "cd", "move-disk")
RIVALS = ("start VM", "stop VM", "stop VM --force", "reboot VM", "handover VM",
          "edit VM --vcpus=2")
DEFAULTS = ("resource-stickiness=0", "resource-stickiness=100", "priority=1",
            "migration-threshold=1", "migration-threshold=")
# These are factors of a step's weight.
UNLIKELY, NEW_PAIR, FAVORITE = 0.12, 3, 6
# These are probabilities.
FOLLOW_OUTPUT, FOLLOW_STATUS, ANY_NODE = 0.65, 0.4, 0.2
PREVIEW, INTERRUPT, RIVAL = 0.25, 0.35, 0.2


class Chooser:
    """Each method for a subject yields (weight, step)."""

    def __init__(self, session, seed, avoid=None, prefer=None):
        """`avoid` and `prefer` are patterns for the steps' commands."""
        self.avoid, self.prefer = avoid, prefer
        self.session = session
        self.shared = session.places.shared
        self.random = random.Random(seed)
        self.subjects = [self.membership, self.removal, self.operation,
                         self.power, self.devices, self.backups, self.restores,
                         self.replicas, self.faults, self.sites,
                         self.configuration]
        # A session that dwells on some subjects gets deeper into them; see
        # Groce et al., "Swarm Testing", ISSTA 2012.
        self.favorites = self.random.sample(self.subjects, 2)
        # Few sessions would come to another name or a second disk early.
        self.opening = []
        if self.chance(0.5):
            self.opening += [
                f"attach VM {self.shared}/{DATA_IMAGES[0]}-{TARGETS[0]}-rw.xml"]
        if self.chance(0.5):
            name = shlex.quote(self.random.choice(NAMES[1:]))
            self.opening += ["stop VM", f"domrename VM {name}", "start VM"]

    def chance(self, probability):
        return self.random.random() < probability

    def next_step(self):
        if self.opening:
            return Step("node1", self.line(self.opening.pop(0)))
        step = self.advised() or self.drawn()
        # Nobody consents to booting an empty disk.
        while (step.name == "force-boot"
               and not self.session.world.files[step.node].get(ROOT)):
            step = self.drawn()
        if step.is_kemarictl and self.chance(PREVIEW):
            step = dataclasses.replace(step, preview=True)
        if step.name == "console":  # It does not end by itself.
            step = dataclasses.replace(
                step, lines=1, delay_ms=500,
                interruption=self.random.choice(("SIGHUP", "SIGKILL")))
        elif (step.name in CONTESTED and step.kind not in effects.QUERIES
              and len(self.session.world.nodes) > 1 and self.chance(RIVAL)):
            step = dataclasses.replace(
                step, rival=self.rival(step),
                lag_ms=self.random.choice((0, 0, 100, 300, 1000)))
        elif (step.name in LINES and step.kind not in effects.QUERIES
              and self.chance(INTERRUPT)):
            how, = self.random.choices(*zip(*INTERRUPTIONS.items()))
            if how != "POWER" or len(self.session.world.nodes) == len(NODES):
                step = dataclasses.replace(
                    step, interruption=how,
                    delay_ms=self.random.choice((0, 50, 200, 500, 1000)),
                    lines=self.random.randint(1, LINES[step.name]))
        return step

    def rival(self, step):
        world = self.session.world
        node = self.node(set(world.nodes) - {step.node})
        if world.has_resource and not world.enabled and self.chance(0.6):
            return Step(node, f"pcs resource enable {world.resource}")
        return Step(node, self.line(self.random.choice(RIVALS)))

    def advised(self):
        world = self.session.world
        # The session follows one guest, so the other VMs must stay stopped.
        others = self.session.neighbors.names.keys() - {world.vm}
        for steps, probability in ((self.session.advice, FOLLOW_OUTPUT),
                                   (advice.in_status(world), FOLLOW_STATUS)):
            steps = [step for step in steps if step.node in world.nodes
                     and not (step.name == "start" and others & {*step.words})]
            if steps and self.chance(probability):
                self.session.tally.advised += 1
                return self.random.choice(steps)
        return None

    def drawn(self):
        session, steps, weights = self.session, [], []
        for subject in self.subjects:
            for weight, step in subject(session.world):
                if self.avoid and re.search(self.avoid, step.command):
                    continue
                if weight > UNLIKELY and (
                        re.search(self.prefer, step.command) if self.prefer
                        else subject in self.favorites):
                    weight *= FAVORITE
                if not session.tally.has_covered(session.last_command,
                                                 step.kind):
                    weight *= NEW_PAIR if step.is_kemarictl else NEW_PAIR / 2
                # What has just been refused would be refused again.
                if step.kind in session.refused:
                    weight *= UNLIKELY
                steps.append(step)
                weights.append(weight)
        return self.random.choices(steps, weights)[0]

    def node(self, preferred=()):
        nodes = self.session.world.nodes
        return self.random.choice(
            [node for node in nodes if node in preferred] or nodes)

    def ctl(self, command, likely, weight=1, on=()):
        """Offers a command of kemarictl, mostly on one of the nodes `on`."""
        node = self.node(() if self.chance(ANY_NODE) else on)
        return weight if likely else UNLIKELY, Step(node, self.line(command))

    def line(self, command):
        return "kemarictl " + command.replace("VM", self.session.places.word)

    def holders(self, world):
        """Returns the nodes that have all the newest data."""
        return [node for node in NODES if world.files[node].get(ROOT)
                and self.session.model.matching(world.data_on(node))]

    def homes(self, world):
        """Returns the nodes on which the status suggests working."""
        return world.guests or (world.pair.get("replicated_disks")
                                or {}).get("current", [])

    def membership(self, world):
        in_cluster, defined = world.has_resource, bool(world.definition)
        reboot = self.random.choice(("", "", " --reboot"))
        yield self.ctl("adopt VM" + reboot, world.plain, 4, world.plain)
        how = reboot or self.random.choice(("", "", " --save"))
        yield self.ctl("release VM" + how, in_cluster,
                       0.4 if world.enabled else 1.5, self.homes(world))
        yield self.ctl("estimate VM --for=1s", world.plain and world.guest, 2,
                       world.plain)
        define = self.random.choice((
            f"define {self.shared}/domain.xml --disks=replicated",
            f"define {self.shared}/domain.xml --start",
            f"define - --start <{self.shared}/domain.xml"))
        if defined:
            yield self.ctl(define, True, 0.3)
        elif self.session.has_history and self.holders(world):
            yield self.ctl(define, True, 8)
        elif origins := world.plain or self.holders(world):
            origin = self.session.last_home
            origin = origin if origin in origins else origins[0]
            yield self.ctl(f"{define} --origin={origin}", not world.plain, 8,
                           [origin])
        elif ROOT not in self.session.model.newest:
            yield 8, Step(self.node(), f"install {self.new_directory()}")
        weight, edit = self.ctl("edit VM", defined, 0.4)
        yield weight, Step(edit.node,
                           f"EDITOR={self.shared}/retitle {edit.command}")
        if defined and world.vm == NAMES[0] and not (
                in_cluster or world.plain or world.guest or world.operations):
            yield 8, Step(self.node(), "create-resource")
        for node in sorted(set(world.plain) & set(world.nodes)):
            if node not in world.qemus:
                yield 10, Step(node, "virsh-start")
            if not in_cluster and not self.session.unfinished:
                yield 4, Step(node, "virsh-undefine")

    def removal(self, world):
        session = self.session
        idle = world.definition and not (
            world.enabled or world.qemus or session.unfinished
            or session.other_site.lab_record())
        if idle and world.has_resource:
            yield 0.5, Step(self.node(), "delete-resource")
        yield self.ctl("undefine VM", idle, 1.5)
        yield self.ctl(f"undefine VM --remove-all-storage {CONSENT}", idle, 1.5)
        others = list(session.neighbors.names.values())
        name = shlex.quote(self.random.choice([*NAMES, *others[:1]]))
        yield self.ctl(f"domrename VM {name}", idle, 2)
        if others:
            yield self.ctl(f"undefine {shlex.quote(others[-1])} "
                           f"--remove-all-storage {CONSENT}", True,
                           0.15 * len(others) ** 2)

    def power(self, world):
        choice, runs = self.random.choice, world.enabled and world.guest
        yield self.ctl("start VM", world.definition and not world.enabled,
                       3 if world.has_resource else 8)
        yield self.ctl("stop VM", world.enabled, 0.7)
        yield self.ctl("stop VM --force", world.enabled, 0.7)
        yield self.ctl("reboot VM", runs,
                       2 if effects.is_resized(world) else 0.5)
        if runs:  # The lab's nodes have no remote access to libvirt.
            yield 0.3, Step(world.guest, self.line("console VM"))
        option = choice((f"--memory={choice((16, 24, 32))}M",
                         f"--vcpus={choice((1, 2))}",
                         f"--on-poweroff={choice(('destroy', 'restart'))}"))
        yield self.ctl(f"edit VM {option}", world.definition, 1)
        if runs:
            yield (2 if effects.stays_off(world) else 0.4,
                   Step(world.guest, "guest-shutdown"))

    def operation(self, world):
        yield self.ctl("cancel VM", self.session.unfinished)
        if world.has_resource:
            yield 0.4, Step(self.node(),
                            "disable" if world.enabled else "enable")
        yield self.ctl("handover VM", world.protected, 0.6)
        updated = "update-qemu" in [step.name
                                    for step in self.session.steps[-2:]]
        yield self.ctl("upgrade VM", world.protected, 12 if updated else 0.2)
        yield self.ctl("unprotect VM --for=1h", world.protected, 0.2)
        yield self.ctl("protect VM", world.pair.get("suspended_s"), 2)
        if world.protected:
            yield 0.3, Step(self.node(), "update-qemu")
        if world.protected and world.spare_plan:
            yield ((0.2, Step(self.node(), "spare no")) if world.wants_spare
                   else (3, Step(self.node(), "spare yes")))
        if world.drained:
            yield self.ctl(f"drain {world.drained[0]} --cancel", True, 2)
        else:
            yield self.ctl(f"drain {self.node(world.qemus)}", world.enabled,
                           0.5)

    def configuration(self, world):
        choice, node = self.random.choice, self.node()
        for rule in world.rules:
            yield 1.5, Step(node, f"pcs constraint delete {rule}")
        yield 0.2, Step(node, "pcs resource defaults update "
                        + choice(DEFAULTS))
        if len(world.nodes) == len(NODES) and not world.drained:
            yield 0.3, Step(node, f"twins {choice(('disk', 'mac'))} "
                            + self.node(set(NODES) - {node}))
        if not world.has_resource or world.operations:
            return
        # Two relations could form a cycle.
        if not any(rule.startswith("rule-") for rule in world.rules):
            name, relation = choice(list(pacemaker.RELATIONS.items()))
            yield 1.5, Step(node, "pcs constraint "
                            f"{relation.format(world.resource)} id=rule-{name}")
        banned = choice((SERVICE, world.resource,
                         f"--promoted {world.resource}"))
        yield 0.5, Step(node, f"pcs resource ban {banned} {self.node()}")
        user = choice((SERVICE, world.primitive))
        yield 0.5, Step(node, f"utilization {user} {choice((0, 1, 2))}")
        saved = self.session.saved
        if not (saved and pacemaker.can_return(saved, world)):
            yield 2, Step(node, "save-cib")
        elif disks_in(saved.definition) == disks_in(world.definition):
            yield 0.6, Step(node, "push-cib")
        elif not pacemaker.must_be_noticed(saved, world):
            yield 0.6, Step(node, "save-cib")
        elif world.protected:
            yield 1.5, Step(node, "push-definition")

    def devices(self, world):
        choice, on = self.random.choice, world.guests
        runs = world.enabled and world.guest
        used = [target for target in TARGETS if target in world.disks]
        free = [target for target in TARGETS if target not in used]
        attached = [disk.image for disk in world.disks.values()]
        image = choice([each for each in DATA_IMAGES if each not in attached])
        is_new = image not in self.session.model.newest
        mode = "ro" if self.chance(0.15 if is_new else 0.5) else "rw"
        yield self.ctl(f"attach VM {self.shared}/{image}-{(free or used)[0]}-"
                       f"{mode}.xml", runs and free, len(free) ** 2 / 2, on)
        yield self.ctl(f"detach VM {choice(used or free)}", runs and used, 1.2,
                       on)
        yield self.ctl(f"grow VM {choice(['vda', *used])} "
                       f"{18 + len(self.session.steps)}M", runs, 0.5, on)
        iso = f"{world.places.images}/{choice(('same', 'lone', 'own'))}.iso"
        yield self.ctl(f"cd VM sda {choice((iso, iso, '--eject'))}", runs, 0.4,
                       on)
        target, disk = choice(sorted(world.disks.items()))
        yield self.ctl(f"move-disk VM {target} {self.new_directory()}/"
                       f"{disk.image}", world.protected and disk.writable, 0.7)

    def new_directory(self):
        return f"{self.session.places.images}/step{len(self.session.steps) + 1}"

    def some_backup(self, probability):
        """Returns the option --from with that probability, or else ""."""
        backups = self.session.backups
        if not backups.names or not self.chance(probability):
            return ""
        if backups.labels and self.chance(0.5):
            label = self.random.choice(sorted(backups.labels))
            return f" --from={shlex.quote(label)}"
        return f" --from=@{self.random.randint(1, len(backups.names))}"

    def saved(self):
        """Returns the content of the newest backup."""
        backups = self.session.backups
        return self.session.model.backups.get(
            backups.store / (backups.newest or ""), {})

    def differing_disks(self, world):
        """Commands have more to decide if the VM has other disks by now."""
        before = {image for image, _ in self.saved().values()}
        return set(world.writable) - before, before - set(world.writable)

    def backups(self, world):
        backup, choice = f"backup VM {self.shared}/backup", self.random.choice
        names, labels = self.session.backups.names, self.session.backups.labels
        added, removed = self.differing_disks(world)
        label = f" --label={shlex.quote(choice(LABELS))}"
        yield self.ctl(backup + choice(("", " --full", label, label)),
                       world.has_resource,
                       3 if added and not removed else 0.7 if world.guest
                       else 1.5, self.homes(world))
        yield self.ctl(f"{backup} --full --keep={choice((1, 1, 2))}",
                       world.has_resource, min(0.25 * len(names), 1) or 0.2,
                       self.homes(world))
        yield self.ctl(backup + label + self.some_backup(1), names, 0.3)
        label = shlex.quote(choice(sorted(labels) or LABELS))
        yield self.ctl(f"{backup} --unlabel={label}", labels, 0.2)
        yield self.ctl(f"{backup} --list", names, 0.2)
        yield self.ctl(f"{backup} --run={self.shared}/read-disks"
                       + self.some_backup(0.6), names, 0.4)

    def restores(self, world):
        store, names = f"{self.shared}/backup", self.session.backups.names
        older, saved = self.some_backup(0.5), self.saved()
        recover = f"recover VM {store}{older} --images={self.new_directory()}"
        yield self.ctl(recover, names and not (world.definition or world.plain),
                       8)
        clone = shlex.quote(self.random.choice(CLONES))
        yield self.ctl(f"{recover} --as={clone}"
                       + self.random.choice(("", " --new-macs")), names, 0.4)
        disk = (f" --disk={self.random.choice(sorted(saved))}"
                if saved and self.chance(0.15 * len(saved)) else "")
        added, removed = self.differing_disks(world)
        yield self.ctl(f"restore VM {store}{older}{disk} {CONSENT}",
                       names and world.has_resource,
                       1 + len(added | removed) / 2, self.homes(world))
        recent = any(step.kind == "restore" for step in self.session.steps[-4:])
        yield self.ctl(f"restore VM {store} --undo {CONSENT}",
                       world.has_resource and self.session.backups.undo,
                       5 if recent else 0.4, self.homes(world))

    def replicas(self, world):
        kept = [each["node"] for each in world.replicas if each["kept"]]
        yield self.ctl(f"discard VM {CONSENT}", kept, 3, kept)
        yield self.ctl(f"force-boot VM {CONSENT}",
                       world.has_resource and not world.qemus, 0.5)
        yield self.ctl("resync VM", world.enabled and world.guest
                       and not world.protected, 0.5, world.guests)
        if world.plain or not world.has_resource:
            return
        yield self.ctl("provision VM", any(
            disk.image not in world.files[node] for node in world.nodes
            for disk in world.disks.values()), 12)
        if world.protected and (cd := world.disks.get("sda")):
            for node in sorted(set(world.nodes) - set(world.qemus)):
                if cd.image in world.files[node]:
                    yield 1, Step(node, f"damage delete {cd.image}")
        for node in world.nodes:
            for image in world.writable:
                if image not in world.files[node]:
                    yield (12 if world.guest else 1,
                           Step(node, f"empty-image {node}/{image}"))
        node = self.node(self.homes(world) if not world.qemus else ())
        image = self.random.choice(world.writable or [ROOT])
        how = "delete" if node in world.qemus else self.random.choice(
            ("delete", "empty", "empty", "scribble", "scribble"))
        if (world.files[node].get(image) and node != world.guest
                and (how == "scribble" or self.has_copy(world, node, image))):
            yield 1 if world.qemus else 5, Step(node, f"damage {how} {image}")

    def has_copy(self, world, node, image):
        return any(
            world.files[other].get(image, "").startswith(
                world.files[node][image])
            for other in self.holders(world) if other != node)

    def faults(self, world):
        if world.qemus:
            victims = world.guests if self.chance(0.7) else ()
            yield 1.5, Step(self.node(victims or world.qemus), "kill-qemu")
        for node in sorted(set(NODES) - set(world.nodes)):
            yield 15, Step(node, "boot-host")
        # With that rule, the loss of the service restarts the guest.
        if len(world.nodes) == len(NODES) and "rule-before" not in world.rules:
            yield 0.2, Step(self.node(world.qemus), "lose-host")

    def sites(self, world):
        other, on = self.session.other_site, self.homes(world)
        role = other.lab_record().get("role")
        active = role in ("primary", "standalone")
        # Otherwise both sites would be secondary, and neither had the VM.
        if role or world.enabled or not world.has_resource:
            yield self.ctl(f"site setup VM {self.shared}/in {self.shared}/out",
                           world.enabled and not role,
                           2 if self.sites in self.favorites else 0.1)
        yield self.ctl("site sync VM", role, 0.7, on)
        yield self.ctl("site demote VM", active, 1, on)
        yield self.ctl(f"site promote VM {CONSENT}",
                       role and not active and not other.runs, 3, on)
        yield self.ctl("site cancel VM", role == "promoting", 3)
        if other.runs:
            action = self.random.choice(("demote", "demote", "fail"))
            yield 6, Step(self.node(), f"other-site {action}")
        elif other.final_copy():
            yield 12, Step(self.node(), "other-site promote")
        elif active and other.record["role"] == "primary":
            yield 3, Step(self.node(), "other-site return")
