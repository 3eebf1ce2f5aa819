# SPDX-License-Identifier: GPL-2.0-or-later
"""A running resource beside the VM, and a copy of the CIB to push back."""

import copy
import re
from xml.etree import ElementTree

from kmrtest.administrator.effects import is_resized
from kmrtest.administrator.world import (DEFINITION, SERVICE, SERVICE_FILE,
                                         disks_in)
from kmrtest.lab import pair

RESOURCE = f"""<primitive id='{SERVICE}' class='ocf' provider='pacemaker'
 type='Dummy'><instance_attributes id='{SERVICE}-parameters'>
<nvpair id='{SERVICE}-state' name='state' value='{SERVICE_FILE}'/>
</instance_attributes><meta_attributes id='{SERVICE}-meta'>
<nvpair id='{SERVICE}-sticks' name='resource-stickiness' value='1000'/>
</meta_attributes></primitive>"""
# These follow `pcs constraint`. The VM's clone takes the place of {}.
RELATIONS = {
    "together": f"colocation add {SERVICE} with Promoted {{}} score=INFINITY",
    "apart": f"colocation add {SERVICE} with Promoted {{}} score=-INFINITY",
    "after": f"order promote {{}} then start {SERVICE}",
    "before": f"order start {SERVICE} then promote {{}}"}
CAPACITY = 2


def create_service():
    pair.on("node1", "cibadmin", "--create", "--scope=resources", "--xml-text",
            RESOURCE)


def check_service(before, world, output):
    """`output` is that of the commands between the two Worlds."""
    if before.service and world.service != before.service:
        assert re.search(rf"\b{SERVICE}\b", output), (
            f"another resource: {SERVICE} has stopped, restarted or moved, "
            "and no preview has named it")


def _others(world):
    """Returns the resources, and all that Kemari stores beside the domain."""
    return ({each.get("id") for each in world.cib.iterfind(".//resources/*")},
            {each.get("id"): ElementTree.tostring(each)
             for each in world.cib.iterfind(".//template")
             if each.get("id") != DEFINITION + world.vm})


def can_return(saved, world):
    """Tells whether the CIB of `saved` has the VMs and the records of now."""
    return (saved.vm == world.vm and _others(saved) == _others(world)
            and world.definition and not world.operations)


def _sources(world):
    return {target: disk.path for target, disk
            in disks_in(world.definition).items() if disk.writable}


def must_be_noticed(saved, world):
    """Tells whether the status has to object to the saved definition.

    A guest can change a CD itself. After an edit that awaits a boot, a disk may
    be missing on purpose.
    """
    old, new = _sources(saved), _sources(world)
    if world.cib.find(".//nvpair[@name='kemari-booted']") is not None:
        return any(old[target] != new[target] for target in old.keys() & new)
    # After the push of another size, the status objects anyway.
    return old != new and not is_resized(world)


def with_definition_of(saved, world):
    """Returns the present CIB, in which the VM has its saved definition."""
    cib = copy.deepcopy(world.cib)
    path = f".//template[@id='{DEFINITION}{world.vm}']"
    cib.find(path)[:] = list(saved.cib.find(path))
    return cib
