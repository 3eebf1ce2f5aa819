# SPDX-License-Identifier: GPL-2.0-or-later
"""Two administrators define a VM each, with one disk or one MAC address."""

from kmrtest.administrator import images, removal, setup, terminal
from kmrtest.administrator.step import CONSENT, Step
from kmrtest.administrator.world import World
from kmrtest.lab import disks, pair

DIRECTORY = f"{disks.IMAGE_DIR}/twins"
MAC = "<mac address='52:54:00:77:77:77'/>"


def _definition(places, node, common, origin):
    """Writes the files of one twin, and returns the step that defines it."""
    name = f"twin-{node}"
    image = f"{DIRECTORY}/{'both' if common == 'disk' else name}.qcow2"
    xml = setup.domain(name, image)
    if common == "mac":
        xml = xml.replace("</interface>", f"{MAC}</interface>")
    (places.outside / f"{name}.xml").write_text(xml)
    images.create(disks.live_path(origin, image), "twin:")
    return Step(node, f"kemarictl define {places.shared}/{name}.xml --start "
                f"--disks=replicated --origin={origin}")


def race(places, common, *nodes):
    """Checks that at most one of them succeeds, and removes that one again."""
    for node in pair.powered_nodes():
        pair.shell(node, f"rm -rf {DIRECTORY}; mkdir {DIRECTORY}")
    first, second = (_definition(places, node, common, nodes[0])
                     for node in nodes)
    results = terminal.run_both(first, second, 0, lambda silence_s: False)
    world = World(places)
    removal.check_unique(world)
    for vm in world.definitions.keys() & {f"twin-{node}" for node in nodes}:
        if world.clone_of(vm) is not None:
            pair.on(nodes[0], "kemarictl", "stop", vm, "--force")
        pair.on(nodes[0], "kemarictl", "undefine", vm, "--remove-all-storage",
                CONSENT)
    return min(results, key=lambda result: result.status)
