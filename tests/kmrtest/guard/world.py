# SPDX-License-Identifier: GPL-2.0-or-later
"""The true state of a cluster, and what Pacemaker and kemarid see of it."""

from dataclasses import dataclass, field
from typing import Any
from urllib.parse import quote
from zlib import crc32

from kmrtest.scheduler.cib import NO_PARAMETERS, NODES

OWNER, SYNCHRONIZED, LAST_OWNER, MEMBER = 10000, 1000, 5000, 4950
NEVER = -1000000
KEMARI = "class='ocf' provider='kemari' type='vm'"
CLONE_OPTIONS = {"promotable": "true", "notify": "true", "interleave": "true",
                 "resource-stickiness": "INFINITY", "clone-min": "1"}
LAST_ACTIONS = {None: ("monitor", 7), "started": ("start", 0),
                "promoted": ("promote", 0)}
DOMAIN = """<domain type='kvm'><name>{name}</name><uuid>{uuid}</uuid>
<memory unit='MiB'>256</memory><features><acpi/></features>
<os><type arch='x86_64' machine='pc-q35-7.2'>hvm</type></os><devices>
<controller type='usb' model='none'/><memballoon model='none'/>
<disk type='file' device='disk'><source file='{image}'/><target dev='vda'/>
</disk><disk type='file' device='cdrom'><source file='/iso/{name}'/>
<target dev='sda' bus='sata'/><readonly/></disk><interface type='user'>
<mac address='{mac}'/><model type='virtio'/></interface>
</devices></domain>"""


def pairs(tag: str, owner: str, values: dict[str, Any]) -> str:
    """Returns a set of nvpairs."""
    body = "".join(f"<nvpair id='{owner}-{tag}-{name}' name='{name}' "
                   f"value='{value}'/>" for name, value in values.items())
    return f"<{tag} id='{owner}-{tag}'>{body}</{tag}>" if body else ""


@dataclass
class Resource:
    """A resource that is no VM of Kemari."""

    name: str
    agent: str
    options: dict[str, Any] = field(default_factory=dict)
    cpus: int = 0
    roles: dict[str, str] = field(default_factory=dict)  # by node

    @property
    def node(self) -> str | None:
        return next(iter(self.roles), None)

    def primitive(self, options: dict[str, Any]) -> str:
        return (f"<primitive id='{self.name}' {self.agent}>"
                + pairs("meta_attributes", self.name, options)
                + pairs("utilization", self.name, {"cpu": self.cpus})
                + "</primitive>")

    def xml(self) -> str:
        return self.primitive(self.options)


@dataclass
class Vm(Resource):
    """Its `roles` are Pacemaker's belief, and the other members are true."""

    uuid: str = ""
    image: str = ""
    mac: str = ""
    replicated: bool = True
    has_resource: bool = True
    enabled: bool = True
    primary: str | None = None
    standby: str | None = None
    owner: str = ""
    current: list[str] = field(default_factory=list)
    changed: set[str] = field(default_factory=set)  # Its replica was written.
    foreign: set[str] = field(default_factory=set)  # Its path is another disk.
    outdated: set[str] = field(default_factory=set)  # The status omits this.
    without_cd: set[str] = field(default_factory=set)
    failed: set[str] = field(default_factory=set)  # A boot has failed there.
    unmanaged: str = ""  # Plain libvirt runs it there.
    unfit: str = ""  # what is wrong with the standby
    deleted: bool = False  # Only the primary's QEMU has the image.
    redefined: bool = False  # The definition names an outdated image.

    @property
    def node(self) -> str | None:
        return self.primary

    def domain(self) -> str:
        return DOMAIN.format_map(vars(self))

    def has_data(self, node: str) -> bool:
        return not self.replicated or not self.redefined and (
            node in self.current
            and node not in self.changed | self.foreign | self.outdated)

    def score(self, node: str) -> int:
        """Follows kmr_ocf_promotion_score(), which knows nothing of CDs."""
        if self.primary:
            return {self.standby: SYNCHRONIZED,
                    self.primary: OWNER}.get(node, NEVER)
        if (node not in self.roles or node in self.failed
                or not self.has_data(node)):
            return NEVER
        return LAST_OWNER if node == self.owner else MEMBER

    def xml(self) -> str:
        values = {"disks": "replicated" if self.replicated else "shared",
                  "origin": NODES[0] * self.replicated, "format": "1",
                  "domain": quote(self.domain())}
        definition = (
            f"<template id='kemari-definition-{self.name}' {KEMARI}>"
            f"<instance_attributes id='kemari-attributes-{self.name}'>"
            + "".join(f"<nvpair id='kemari-{name}-{self.name}' name='{name}' "
                      f"value='{value}'/>" for name, value in values.items())
            + "</instance_attributes></template>")
        options = CLONE_OPTIONS | self.options
        if not self.enabled:
            options["target-role"] = "Stopped"
        return definition + self.has_resource * (
            f"<clone id='{self.name}-clone'>{self.primitive({})}"
            + pairs("meta_attributes", f"{self.name}-clone", options)
            + "</clone>")

    def replica(self, node: str) -> dict[str, Any]:
        bad = node in self.changed | self.foreign
        return {"node": node, "intact": not bad, "changed": bad,
                "open": node in (self.primary, self.standby),
                "text": f"the replica on {node}" + " was written" * bad,
                "images": [{"finding": "other", "path": self.image,
                            "text": f"another device on {node}"}
                           ] * (node in self.foreign)}

    def status(self, online: list[str]) -> dict[str, Any]:
        state = "protected" if self.standby else "degraded"
        unfit = self.unfit if self.standby else ""
        return {
            "name": self.name, "resource": self.name, "generation": 1,
            "state": state if self.primary else "stopped", "owner": self.owner,
            "primary": self.primary and {
                "node": self.primary, "instance": self.primary,
                "health": "ok", "run_state": "running"},
            "standby": self.standby and {
                "node": self.standby, "instance": "2",
                "health": "disk-stalled" if unfit == "health" else "ok"},
            "network": {"state": "separate", "reason": "no probe arrives"}
            if unfit == "network" else {"state": "ok"},
            "verify": {"mismatch": "the replicas differ"
                       * (unfit == "mismatch")},
            "unmanaged_on": self.unmanaged,
            "spare_plan": {"obstacle": "none"},
            "deleted_image": self.image * (self.deleted and bool(self.primary)),
            "redefined_disks": [{"disk": "vda", "current": "/moved",
                                 "defined": self.image}] * self.redefined,
            "replicated_disks": {
                "current": self.current,
                "replicas": [self.replica(node) for node in online],
            } if self.replicated else None}


@dataclass
class World:
    resources: dict[str, Resource] = field(default_factory=dict)
    constraints: list[str] = field(default_factory=list)
    online: list[str] = field(default_factory=lambda: list(NODES))
    drained: set[str] = field(default_factory=set)
    cpus: int = 0  # of each node, if utilization counts

    @property
    def vms(self) -> dict[str, Vm]:
        return {name: each for name, each in self.resources.items()
                if isinstance(each, Vm)}

    def sections(self) -> str:
        resources = "".join(each.xml() for each in self.resources.values())
        return (f"<resources>{resources}</resources>"
                f"<constraints>{''.join(self.constraints)}</constraints>")

    def node_state(self, node: str) -> str:
        head = f"<node_state id='{node}' uname='{node}' "
        if node not in self.online:
            return (head + "in_ccm='false' crmd='offline' join='down' "
                    "expected='down'/>")
        history = ""
        for each in self.resources.values():
            if isinstance(each, Vm) and not each.has_resource:
                continue
            action, code = LAST_ACTIONS[each.roles.get(node)]
            history += (
                f"<lrm_resource id='{each.name}' {each.agent}><lrm_rsc_op "
                f"id='{each.name}_last_0' operation='{action}' interval='0' "
                f"call-id='1' rc-code='{code}' op-status='0' "
                f"op-digest='{NO_PARAMETERS}' crm_feature_set='3.10.0' "
                f"transition-key='1:1:{code}:test'/></lrm_resource>")
        scores = {f"master-{name}": vm.score(node)
                  for name, vm in self.vms.items() if vm.roles}
        return (head + "in_ccm='true' crmd='online' join='member' "
                f"expected='member'><transient_attributes id='{node}'>"
                + pairs("instance_attributes", f"status-{node}", scores)
                + f"</transient_attributes><lrm id='{node}'><lrm_resources>"
                f"{history}</lrm_resources></lrm></node_state>")

    def cib(self) -> str:
        """Validating it would take longer than scheduling it."""
        properties = {"no-quorum-policy": "freeze"}
        if self.cpus:
            properties["placement-strategy"] = "utilization"
        nodes = "".join(
            f"<node id='{node}' uname='{node}'>"
            + pairs("instance_attributes", node,
                    {"standby": "on"} if node in self.drained else {})
            + pairs("utilization", node, {"cpu": self.cpus}) + "</node>"
            for node in NODES)
        config = ("<configuration><crm_config>"
                  f"{pairs('cluster_property_set', 'all', properties)}"
                  f"</crm_config><nodes>{nodes}</nodes>{self.sections()}"
                  "</configuration>")
        status = "".join(map(self.node_state, NODES))
        # Pacemaker counts the changes, but only a difference matters.
        return ("<cib validate-with='none' crm_feature_set='3.10.0' "
                f"admin_epoch='0' epoch='{crc32(config.encode()) // 2}' "
                f"num_updates='{crc32(status.encode()) // 2}' have-quorum='1' "
                f"dc-uuid='{self.online[0]}'>{config}<status>{status}</status>"
                "</cib>")

    def status(self) -> dict[str, Any]:
        return {"node": self.online[0], "quorate": True, "corosync": True,
                "libvirt": True, "fencer": True, "nodes": self.online,
                "members": [{"name": node, "protocol": 99,
                             "corosync": node in self.online,
                             "responsive": node in self.online}
                            for node in NODES],
                "pairs": [vm.status(self.online) for vm in self.vms.values()
                          if vm.has_resource]}
