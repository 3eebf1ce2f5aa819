# SPDX-License-Identifier: GPL-2.0-or-later
"""The steps that are not kemarictl's: other tools, accidents and faults."""

import shlex
from xml.etree import ElementTree

from kmrtest.administrator import images, setup, terminal, twins
from kmrtest.administrator.pacemaker import CAPACITY, with_definition_of
from kmrtest.administrator.step import Step
from kmrtest.administrator.world import ROOT, World
from kmrtest.lab import cluster, faults, pacemaker, pair, spares
from kmrtest.lab.ledger import NODES, TIMEOUT_S
from kmrtest.wait import wait_for

# This is `pcs resource create VM ocf:kemari:vm promotable`, which is slow.
RESOURCE = """<clone id='{0}-clone'>
<meta_attributes id='{0}-clone-meta_attributes'>
<nvpair id='{0}-promotable' name='promotable' value='true'/></meta_attributes>
<primitive id='{0}' class='ocf' provider='kemari' type='vm'><operations>
<op id='{0}-1' name='monitor' interval='10s' role='Promoted'/>
<op id='{0}-2' name='monitor' interval='11s'/>
</operations></primitive></clone>"""
NOTICE_S = 90
OBJECTIONS = ("disk-redefined", "definition-changed")


def confirm_lost(places, node):
    """Tells Pacemaker that a host is off, once the cluster has noticed that."""
    wait_for(f"{node} to leave the cluster",
             lambda: node not in World(places).status["nodes"], TIMEOUT_S, 1)
    pacemaker.confirm_fenced(node)


class Chores:
    """Each public method is a step. It gets the step's further words."""

    def __init__(self, session, node):
        self.node, self.session = node, session
        self.world, self.model = session.world, session.model
        self.places, self.other = session.places, session.other_site
        self.vm = self.places.vm

    def _run(self, command):
        return terminal.run(Step(self.node, command))

    # Pacemaker and libvirt

    def create_resource(self):
        pair.on(self.node, "cibadmin", "--create", "--scope=resources",
                "--xml-text", RESOURCE.format(self.vm))

    def delete_resource(self):
        pacemaker.delete(self.world.resource)

    def enable(self):
        return self._run(f"crm_resource -r {self.world.resource} --meta "
                         "-d target-role")

    def disable(self):
        return self._run(f"crm_resource -r {self.world.resource} --meta "
                         "-p target-role -v Stopped")

    def pcs(self, *words):
        return self._run(f"pcs {shlex.join(words)}")

    def utilization(self, resource, slots):
        """A node has room for CAPACITY slots."""
        if self.world.cib.find(".//nodes//utilization") is None:
            for node in NODES:
                pair.on(self.node, "crm_attribute", "--utilization", "-N", node,
                        "-n", "slots", "-v", str(CAPACITY))
            pair.on(self.node, "crm_attribute", "-n", "placement-strategy",
                    "-v", "utilization")
        return self.pcs("resource", "utilization", resource, f"slots={slots}")

    def save_cib(self):
        self.session.saved = self.world

    def _push(self, cib):
        (self.places.outside / "cib.xml").write_bytes(ElementTree.tostring(cib))
        result = self.pcs("cluster", "cib-push", "--config",
                          f"{self.places.shared}/cib.xml")
        assert result.status == 0, "pcs has refused the saved CIB"

    def push_cib(self):
        self._push(self.session.saved.cib)

    def push_definition(self):
        """Pushes a definition with former disks, until the status objects."""
        def objects():
            return any(each["id"] in OBJECTIONS
                       for each in World(self.places).conditions)

        self._push(with_definition_of(self.session.saved, self.world))
        wait_for("the status to show that the definition has other disks",
                 objects, NOTICE_S, 1)
        self._push(self.world.cib)
        wait_for("the status to accept the present definition",
                 lambda: not objects(), NOTICE_S, 1)

    def twins(self, common, other_node):
        return twins.race(self.places, common, self.node, other_node)

    def virsh_start(self):
        return self._run(f"virsh start {self.places.uuid}")

    def virsh_undefine(self):
        uuid = self.places.uuid
        return self._run(f"virsh 'destroy {uuid}; undefine {uuid}'")

    def update_qemu(self):
        setup.install_emulator()

    def spare(self, value):
        spares.configure_all(f"[replication {self.vm}]", f"spare = {value}")

    # Images

    def install(self, directory):
        """Makes the image and the XML of a new VM, after a removal."""
        places, ledger = self.places, f"{directory.rpartition('/')[2]}:"
        places.paths[ROOT] = f"{directory}/{ROOT}"
        images.create(places.live(self.node, ROOT), ledger)
        (places.outside / "domain.xml").write_text(
            setup.domain(places.name, places.path(ROOT), places.uuid))
        self.model.acknowledge(ROOT, ledger)

    def damage(self, how, image):
        path = self.places.live(self.node, image)
        if how == "delete":
            path.unlink()
        elif how == "empty":
            self.empty_image(f"{self.node}/{image}")
        else:
            images.qemu_io(path, "write -P 1 8M 4k")
        # kemarid looks at the paths of open images once a second.
        if pid := self.world.qemus.get(self.node):
            wait_for("the standby to end",
                     lambda: self.world.qemu_pid(self.node) != pid, TIMEOUT_S)

    def empty_image(self, *files):
        """Each of the `files` has the form NODE/IMAGE."""
        world = self.world
        for node, image in (file.split("/") for file in files):
            sizes = {each: images.size_of(self.places.stored(each, image))
                     for each in NODES if image in world.files[each]}
            size = sizes.get(world.guest, max([images.SIZE, *sizes.values()]))
            images.create(self.places.live(node, image), size=size)

    def move_aside(self, *files):
        for file in files:
            path = self.places.live(*file.split("/"))
            path.rename(f"{path}.{path.stat().st_ino}")

    def delete_images(self, *nodes):
        for node in nodes:
            for image in self.world.writable:
                self.places.live(node, image).unlink(missing_ok=True)

    def delete_old_image(self, image):
        for node in self.world.nodes:
            pair.on(node, "rm", "-f", self.places.former[image])

    # Faults

    def _await_takeover(self):
        """The standby's own process must go on, or else the memory is lost."""
        world = self.world
        if world.protected and self.node in world.qemus:
            survivor = (world.standby if self.node == world.guest
                        else world.guest)
            wait_for(f"the protected guest to go on on {survivor}",
                     lambda: world.runs_on(survivor), TIMEOUT_S, 0.3)
            assert world.qemu_pid(survivor) == world.qemus[survivor], \
                "not protected: the guest has booted again"

    def kill_qemu(self):
        pair.on(self.node, "kill", "-KILL", self.world.qemus[self.node])
        self._await_takeover()

    def guest_shutdown(self):
        """The guest powers itself off, and kemarid is not told beforehand."""
        world = self.world
        world.monitor(self.node, "system_powerdown")
        wait_for("the guest to power off",
                 lambda: world.qemu_pid(self.node) != world.qemus[self.node],
                 TIMEOUT_S)

    def lose_host(self):
        faults.vanish(self.node)
        confirm_lost(self.places, self.node)
        self._await_takeover()

    def boot_host(self):
        faults.power_on(self.node)
        wait_for(f"{self.node} to join", lambda: cluster.is_complete(self.node),
                 TIMEOUT_S, 1)
        for path in self.places.paths.values():
            pair.on(self.node, "mkdir", "-p", path.rpartition("/")[0])

    # The second site

    def other_site(self, action):
        other, model = self.other, self.model
        if action == "promote":
            other.promote(dict(model.backups[other.final_copy()].values()))
        elif action == "return":
            other.publish(runs=False, role="secondary")
        else:
            name = other.write_and_send()
            for image, ledger in other.data.items():
                model.acknowledge(image, ledger)
            if action == "demote":
                other.publish(runs=False, role="secondary", final=name)
            else:  # The site is lost just after a copy.
                other.publish(runs=False)
