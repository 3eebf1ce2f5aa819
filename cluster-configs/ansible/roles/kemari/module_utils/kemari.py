# SPDX-License-Identifier: GPL-2.0-or-later
"""Queries of kemarid and Pacemaker that the role's modules share."""

import json
from xml.etree import ElementTree

POLL_S = 2
VM = "primitive[@provider='kemari'][@type='vm']"


def _output(module, program, *arguments):
    """Returns None if the program is missing or fails."""
    path = module.get_bin_path(program)
    if not path:
        return None
    code, out, _ = module.run_command([path, *arguments])
    return out if code == 0 else None


def query_cib(module):
    """Returns the CIB, or None if Pacemaker does not answer."""
    out = _output(module, "cibadmin", "--query")
    return ElementTree.fromstring(out) if out else None


def query_status(module):
    """Returns the status, or None if kemarid does not answer."""
    out = _output(module, "kemarictl", "status", "--output-as=json")
    return json.loads(out) if out else None


def pairs_of(status):
    """Returns the VMs of a status, by name."""
    return {pair["name"]: pair for pair in status["pairs"]} if status else {}
