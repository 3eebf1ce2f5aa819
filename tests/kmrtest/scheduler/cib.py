# SPDX-License-Identifier: GPL-2.0-or-later
"""A CIB in a file, whose status the test writes in Pacemaker's place."""

import copy
import functools
import os
import tempfile
from pathlib import Path
from xml.etree import ElementTree
from xml.etree.ElementTree import Element, SubElement

from kmrtest.component import kemarictl, run

NODES = "node1", "node2", "node3"
VMS = "db", "app", "dns"
NO_PARAMETERS = "f2317cad3d54cec5d7d7aa7d0bf35cf8"  # Pacemaker's digest
COMPLETE, TIMED_OUT = 0, 2  # values of op-status
KIND = {"class": "ocf", "provider": "kemari", "type": "vm"}


@functools.cache
def _template() -> Element:
    """Returns a CIB with the clones that kemarictl makes for VMS."""
    root = ElementTree.fromstring(run("cibadmin", "--empty", stderr=None))
    root.attrib.update({"have-quorum": "1", "dc-uuid": NODES[0]})
    for vm in VMS:
        SubElement(root.find(".//resources"), "primitive", KIND, id=vm)
    with tempfile.TemporaryDirectory() as directory:
        path = Path(directory, "cib.xml")
        path.write_bytes(ElementTree.tostring(root))
        for vm in VMS:
            kemarictl("make-promotable", vm, vm,
                      env=os.environ | {"CIB_file": str(path)})
        return ElementTree.parse(path).getroot()


def _child(parent: Element, tag: str, identifier: str) -> Element:
    found = parent.find(tag)
    return SubElement(parent, tag, id=identifier) if found is None else found


def _set(parent: Element, tag: str, name: str, value: object) -> None:
    """Sets an nvpair in the set `tag`, or removes it for None."""
    pairs = _child(parent, tag, f"{parent.get('id', 'all')}-{parent.tag}-{tag}")
    for old in pairs.findall(f"nvpair[@name='{name}']"):
        pairs.remove(old)
    if value is not None:
        SubElement(pairs, "nvpair", name=name, value=str(value),
                   id=f"{pairs.get('id')}-{name.replace('#', '.')}")


def after(first: str, then: str, actions: tuple[str, str] = ("promote",) * 2,
          **options: str) -> Element:
    """Returns what `pcs constraint order` makes."""
    return Element("rsc_order", {
        "id": f"{then}-after-{first}", "first": f"{first}-clone",
        "first-action": actions[0], "then": f"{then}-clone",
        "then-action": actions[1]}, **options)


def colocation(vm: str, other: str, score: str, roles: bool = True) -> Element:
    """Returns what `pcs constraint colocation add` makes."""
    relation = "apart-from" if score.startswith("-") else "with"
    return Element("rsc_colocation", {
        "id": f"{vm}-{relation}-{other}", "rsc": f"{vm}-clone",
        "with-rsc": f"{other}-clone", "score": score,
    } | dict.fromkeys(("rsc-role", "with-rsc-role") * roles, "Promoted"))


def location(vm: str, node: str, score: str, **options: str) -> Element:
    return Element("rsc_location", id=f"{vm}-on-{node}", rsc=f"{vm}-clone",
                   node=node, score=score, **options)


class Cib:
    """At first, all nodes are online, and no instance is started."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.root = copy.deepcopy(_template())
        self.calls = 0
        self.add(Element("primitive", {"class": "stonith"}, id="fencing",
                         type="fence_dummy"))
        for node in NODES:
            SubElement(self.root.find(".//nodes"), "node", id=node, uname=node)
            SubElement(self.root.find("status"), "node_state", id=node,
                       uname=node)
            self.join(node)

    def save(self) -> None:
        self.path.write_bytes(ElementTree.tostring(self.root))

    def load(self) -> None:
        """Takes over what a program has changed since save()."""
        self.root = ElementTree.parse(self.path).getroot()

    # ---- The configuration ----

    def add(self, element: Element) -> None:
        """Adds a constraint or a resource."""
        section = "constraints" if "rsc_" in element.tag else "resources"
        self.root.find(f"configuration/{section}").append(element)

    def set_property(self, name: str, value: object) -> None:
        _set(self.root.find(".//crm_config"), "cluster_property_set", name,
             value)

    def set_meta(self, vm: str, name: str, value: object) -> None:
        _set(self.root.find(f".//clone[@id='{vm}-clone']"), "meta_attributes",
             name, value)

    def set_standby(self, node: str, on: bool) -> None:
        _set(self.root.find(f".//nodes/node[@uname='{node}']"),
             "instance_attributes", "standby", "on" if on else None)

    # ---- The status ----

    def state(self, node: str) -> Element:
        return self.root.find(f"status/node_state[@uname='{node}']")

    def set_member(self, node: str, member: bool) -> None:
        self.state(node).attrib.update(
            in_ccm=str(member).lower(), crmd="online" if member else "offline",
            join="member" if member else "down", expected="member")

    def join(self, node: str) -> None:
        """Brings a node online, which has probed that nothing runs."""
        self.set_member(node, True)
        for resource in *VMS, "fencing":
            self.record(resource, node, "monitor", code=7)

    def leave(self, node: str, clean: bool) -> None:
        """Takes a node offline. Unless it is `clean`, it must be fenced."""
        self.set_member(node, False)
        if clean:
            self.state(node).set("expected", "down")
            del self.state(node)[:]

    def set_attribute(self, node: str, name: str, value: object) -> None:
        _set(_child(self.state(node), "transient_attributes", node),
             "instance_attributes", name, value)

    def record(self, resource: str, node: str, action: str, code: int = 0,
               interval_ms: int = 0, status: int = COMPLETE,
               expected: int | None = None) -> None:
        """Adds a result to the history, and counts it if it is a failure."""
        primitive = self.root.find(f".//primitive[@id='{resource}']")
        histories = _child(_child(self.state(node), "lrm", node),
                           "lrm_resources", node)
        histories.attrib.clear()
        history = histories.find(f"*[@id='{resource}']")
        if history is None:
            history = SubElement(histories, "lrm_resource", primitive.attrib)
        failed = expected not in (None, code)
        name = f"{resource}_last_failure_0" if failed else f"{resource}_last_0"
        # A later success of the monitor would supersede an old failure.
        for old in list(history):
            if old.get("id") == name or (action, failed) == ("start", False):
                history.remove(old)
        self.calls += 1
        key = f"{self.calls}:1:{code if expected is None else expected}:test"
        SubElement(history, "lrm_rsc_op", {
            "id": name, "operation": action, "interval": str(interval_ms),
            "operation_key": f"{resource}_{action}_{interval_ms}",
            "call-id": str(self.calls), "rc-code": str(code),
            "op-status": str(status), "op-digest": NO_PARAMETERS,
            "transition-key": key, "transition-magic": f"{status}:{code};{key}",
            "crm_feature_set": self.root.get("crm_feature_set")})
        if failed:
            self.set_attribute(
                node, f"fail-count-{resource}#{action}_{interval_ms}",
                "INFINITY" if action in ("start", "stop") else 1)
