# SPDX-License-Identifier: GPL-2.0-or-later
"""Draws single and double faults that each VM must survive."""

NODES = ("node1", "node2", "node3")
DOUBLE_FAULTS = 0.35  # This share of the plans has two faults.


class Fault:
    """`placement` maps each VM to its primary's and its standby's node."""

    def __init__(self, kind, vm, placement):
        primary, standby = placement[vm]
        third, = set(NODES) - {primary, standby}
        self.kind = kind
        self.vm = vm
        self.nodes = {"primary": primary, "standby": standby, "third": third}
        self.node = self.nodes[kind.role]
        self.command_node = third
        on_node = {name for name in placement if self.node in placement[name]}
        # These VMs may lose a copy.
        self.endangered = {"qemu": {vm}, "node": on_node,
                           "stream": on_node}.get(kind.effect, set())
        # The blackouts of these VMs count as this fault's.
        self.affected = {"qemu": {vm}, "none": {vm},
                         "delay-all": set(placement)}.get(kind.effect, on_node)

    def __str__(self):
        return (f"{self.kind.name} {self.vm} "
                f"({self.nodes['primary']} -> {self.nodes['standby']})")

    def may_overlap(self, other):
        """Tells whether a majority and one copy of each VM survive both."""
        effects = {self.kind.effect, other.kind.effect}
        if effects == {"node"}:
            return False
        if self.endangered & other.endangered:
            return "stream" not in effects and self.node == other.node
        return True


def draw(rng, kinds, placement):
    """Returns a list of one or two faults, and the seconds between them."""
    def draw_one():
        kind, = rng.choices(kinds, [kind.weight for kind in kinds])
        return Fault(kind, rng.choice(sorted(placement)), placement)

    first = draw_one()
    if rng.random() >= DOUBLE_FAULTS:
        return [first], 0
    delay = rng.choice((0, rng.uniform(0.05, 1), rng.uniform(1, 5)))
    second = draw_one()
    while not first.may_overlap(second):
        second = draw_one()
    # A command that undoes a fault needs a node that stays in the cluster.
    for fault, other in (first, second), (second, first):
        if other.kind.effect == "node" and other.node == fault.command_node:
            fault.command_node = fault.nodes["standby"]
    return [first, second], delay
