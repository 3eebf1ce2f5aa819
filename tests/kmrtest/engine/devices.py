# SPDX-License-Identifier: GPL-2.0-or-later
"""Lists the device types of the table, and those of a machine."""

import json
import re
import subprocess

from kmrtest import build


def query_table(*types):
    """Returns the verdicts on `types`, or else all lines of the table."""
    done = subprocess.run(
        [build.directory() / "kemarictl", "devices", "--output-as=json",
         *types], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True)
    assert done.returncode in (0, 1)
    return json.loads(done.stdout)["devices"]


def present_types(machine, path="/machine"):
    """Returns the types of the QOM objects below `path`."""
    types = set()
    for each in machine.command("qom-list", path=path):
        child = re.fullmatch(r"child<(.*)>", each["type"])
        # These two are numerous, and have no children.
        if child and child[1] not in ("irq", "memory-region"):
            types.add(child[1])
            types |= present_types(machine, f"{path}/{each['name']}")
    return types
