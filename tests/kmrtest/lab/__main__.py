# SPDX-License-Identifier: GPL-2.0-or-later
"""A real cluster on one machine. See README.md."""

import os
import sys

from kmrtest.lab import base, cluster, net, power, vm
from kmrtest.wait import Timeout

USAGE = '''usage: lab COMMAND

  up [--nodes N] [--vm NODE]...
                        three nodes unless told otherwise; --vm: this one is a
                        virtual machine with a kernel of its own
  down                  stop and remove everything
  status                what runs
  exec NODE CMD...      run a command in a node
  client CMD...         run a command on the guests' network
  kill NODE             cut its power
  vanish NODE           the same for its fence device, too
  boot NODE             switch it on
  cut NODE LINK         pull its cable
  degrade NODE LINK [delay=MS] [loss=PCT] [dup=PCT] [reorder=PCT]
  monitor NODE CMD...   a command to the emulator of a node that is a virtual
                        machine: nmi, mce ..., info ...
  heal [NODE [LINK]]    undo cut and degrade

NODE: node1 to nodeN. LINK: cluster, repl, storage, guest.
From the environment: KEMARI_STAGE (a `make install DESTDIR=` to put on every
node), KEMARI_QEMU, KEMARI_GUEST, KEMARI_CACHE.
'''
POWER = {"kill": "off", "vanish": "vanish", "boot": "on"}


def enter(argv, env, words):
    if not words:
        raise base.LabError("which command?")
    os.execvpe(argv[0], argv + ["--"] + words, env)


def faults(function, words, least):
    if len(words) < least:
        raise base.LabError("which node, which link?")
    function(base.check_node(words[0]), base.check_link(words[1]), *words[2:])


def heal(words):
    chosen_nodes = [base.check_node(words[0])] if words else base.nodes()
    links = [base.check_link(words[1])] if len(words) > 1 else base.LINKS
    for node in chosen_nodes:
        for link in links:
            net.heal(node, link)


def command_up(words):
    count, virtual = 3, []
    while len(words) >= 2 and words[0] in ("--nodes", "--vm"):
        option, value, *words = words
        if option == "--vm":
            virtual.append(value)
            continue
        count = int(value) if value.isdecimal() else 0
        if not 1 <= count <= base.MAX_NODES:
            raise base.LabError(f"--nodes: 1 to {base.MAX_NODES}")
    if words:
        raise base.LabError(f"up: not understood: {' '.join(words)}")
    for name in virtual:
        if name not in [f"node{n + 1}" for n in range(count)]:
            raise base.LabError(f"--vm: no such node: {name}")
    cpu = os.environ.get("KEMARI_VM_CPU", cluster.Options.vm_cpu)
    cluster.up(cluster.Options(count, tuple(virtual), cpu))


def main(words):
    command, words = (words + ["help"])[0], words[1:]
    if command in ("help", "-h", "--help"):
        print(USAGE, end="")
        return 0
    if os.geteuid() != 0:
        raise base.LabError("must be run as root: it makes namespaces")
    if command == "up":
        command_up(words)
    elif command == "down":
        cluster.down()
    elif command == "status":
        return cluster.status()
    elif command == "exec":
        if not words:
            raise base.LabError("exec: which node?")
        node = base.check_node(words[0])
        enter(power.exec_prefix(node), power.exec_environment(node), words[1:])
    elif command == "client":
        base.settings()
        enter(net.namespace("client"), os.environ, words)
    elif command in POWER:
        if len(words) != 1:
            raise base.LabError(f"{command}: which node?")
        base.check_node(words[0])
        power.command(f"{POWER[command]} {words[0]}")
    elif command == "monitor":
        if len(words) < 2:
            raise base.LabError("monitor: which node, which command?")
        print(vm.monitor(base.check_node(words[0]), words[1:]), end="")
    elif command == "cut":
        faults(net.cut, words, 2)
    elif command == "degrade":
        faults(lambda node, link, *how: net.degrade(node, link, how),
               words, 2)
    elif command == "heal":
        heal(words)
    elif command == "pdu":
        power.serve()
    else:
        print(USAGE, end="", file=sys.stderr)
        return 2
    return 0


if __name__ == "__main__":
    try:
        sys.exit(main(sys.argv[1:]))
    except (base.LabError, Timeout) as problem:
        print(f"lab: {problem}", file=sys.stderr)
        sys.exit(1)
    except KeyboardInterrupt:
        sys.exit(130)
