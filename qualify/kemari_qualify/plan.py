# SPDX-License-Identifier: GPL-2.0-or-later
"""Checks that a run is possible and harmless, and completes its options."""

import json
import os

from . import Failure, cleanup, cluster

DISK_MIB = 256
# This covers the checkpoint buffer, QEMU itself, and a margin.
EXTRA_MIB = 512
MANY_VCPUS = 32


def choose_hosts(options, status):
    nodes = cluster.nodes()
    for name, node in nodes.items():
        if node["online"] != "true" or name not in status["nodes"]:
            raise Failure(f"{name} or its kemarid is offline; start it")
    if cluster.crm_mon().find(
            "summary/cluster_options[@maintenance-mode='true']") is not None:
        raise Failure("the cluster is in maintenance mode; end that first")
    known = cluster.hosts()
    hosts = list(dict.fromkeys(options.hosts or known))
    for name in hosts:
        if name not in known:
            raise Failure(f"{name} is not among the hosts {', '.join(known)}")
        if "true" in (nodes[name]["standby"], nodes[name]["maintenance"]):
            raise Failure(f"{name} is in standby or maintenance mode; bring it "
                          "back, or name the others with --hosts")
    if len(hosts) < 2:
        raise Failure("a protected VM needs two hosts")
    if options.fence and (options.fence not in hosts or len(nodes) < 3
                          or options.fence == status["node"]):
        raise Failure("--fence needs three nodes, and one of the tested hosts "
                      "other than this one")
    return hosts


def choose_bridge(options, hosts):
    common = set.intersection(*(set(host["bridges"])
                                for host in hosts.values()))
    # libvirt's and Docker's own bridges do not leave their host.
    choices = common & {options.bridge} if options.bridge else {
        name for name in common if not name.startswith(("virbr", "docker"))}
    if len(choices) != 1:
        raise Failure("name the guests' bridge with --bridge; all hosts have: "
                      + (", ".join(sorted(common)) or "none"))
    return choices.pop()


def check_room(options, hosts):
    """Memory counts as used if another VM may still touch it."""
    unclaimed = {load["node"]: load["memory_mib"] - load["used_mib"]
                 for load in cluster.request("rebalance")["nodes"]}
    needed = options.memory + EXTRA_MIB
    for name, host in hosts.items():
        free = min(host["available_mib"], unclaimed[name])
        if free < needed:
            raise Failure(f"{name} has {free} MiB of memory to spare, and the "
                          f"test needs {needed}; lower --memory")
        if host["disk_mib"] < 2 * DISK_MIB:
            raise Failure(f"{name} has less than {2 * DISK_MIB} MiB free in "
                          f"{options.directory}; select another --directory")


def fencing_obstacle(options, own_vm=None):
    """Returns why the fencing of the chosen host would do harm, or None."""
    node = options.fence
    host = cluster.on([node], "describe", directory=options.directory)[node]
    users = set(host["domains"])
    for pair in cluster.request("status")["pairs"]:
        if node in (pair["replicated_disks"] or {}).get("current", []):
            users.add(pair["name"])
    for resource in cluster.crm_mon().iterfind("resources//resource"):
        agent = resource.get("resource_agent")
        if (resource.find(f"node[@name='{node}']") is not None and not
                (agent.startswith("stonith:") or agent.endswith("kemari:vm"))):
            users.add(resource.get("id"))
    if users := users - {own_vm}:
        return (f"{node} is not fenced, because it carries "
                f"{', '.join(sorted(users))}; leave --fence out")
    if set(cluster.nodes()) - set(cluster.request("status")["nodes"]):
        return f"{node} is not fenced, because another node is offline"
    return None


def choose_cpu(options, hosts, notes):
    without_kvm = [name for name, host in hosts.items() if not host["kvm"]]
    if not options.emulate and 0 < len(without_kvm) < len(hosts):
        raise Failure(f"/dev/kvm is missing on {', '.join(without_kvm)}; "
                      "enable virtualization in the firmware")
    options.emulate |= bool(without_kvm)
    cpus = min(host["cpus"] for host in hosts.values())
    options.many_vcpus = options.vcpus or max(2, min(cpus // 2, MANY_VCPUS))
    options.vcpus = options.vcpus or (4 if cpus >= 8 else 2)
    if options.emulate:
        notes.append("The guest was emulated, without KVM. The result says "
                     "nothing about KVM or about the speed of these hosts.")
    elif len({host["cpu"] for host in hosts.values()}) == 1:
        options.cpu = options.cpu or "host-model"
    elif not options.cpu:
        notes.append("The processors differ, so the guest had QEMU's basic "
                     "CPU model. Test that of your VMs with --cpu.")
    if any(host["virtual"] for host in hosts.values()):
        notes.append("The hosts are themselves virtual machines.")


def make(options, notes):
    """Returns a description of each host, or raises Failure."""
    status = cluster.request("status")
    if not status["quorate"]:
        raise Failure("the cluster has no quorum; see `pcs status`")
    options.hosts = choose_hosts(options, status)
    if found := cleanup.leftovers():
        raise Failure(f"{found[0]} belongs to another run; if that has ended, "
                      "run: kemari-qualify --cleanup")
    for pair in status["pairs"]:
        if pair["state"] in ("syncing", "degraded", "holding", "migrating"):
            raise Failure(f"{pair['name']} is {pair['state']}, and the test "
                          "would compete with it; see `kemarictl status`")
    if not os.path.exists(f"/boot/vmlinuz-{options.kernel}"):
        raise Failure(f"/boot/vmlinuz-{options.kernel} is missing; name an "
                      "installed kernel with --kernel")
    hosts = cluster.on(options.hosts, "describe", directory=options.directory)
    options.bridge = choose_bridge(options, hosts)
    check_room(options, hosts)
    if options.fence and (obstacle := fencing_obstacle(options)):
        raise Failure(obstacle)
    choose_cpu(options, hosts, notes)
    return hosts


def doctor():
    """Returns the warnings and errors of `kemarictl doctor`."""
    output = cluster.run("kemarictl", "doctor", "--output-as=json", check=False)
    return [finding for finding in json.loads(output)["findings"]
            if finding["severity"] in ("warning", "error")]
