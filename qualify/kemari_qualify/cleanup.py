# SPDX-License-Identifier: GPL-2.0-or-later
"""Removes a throwaway VM from all nodes, whichever of its parts exist."""

from . import VM_NAME, Failure, cluster
from .cluster import run

SHUTDOWN_S = 15


def online_hosts():
    return sorted(set(cluster.hosts())
                  & set(cluster.request("status")["nodes"]))


def leftovers():
    """Returns the names of all throwaway VMs."""
    names = {pair["name"] for pair in cluster.request("status")["pairs"]}
    for result in cluster.on(online_hosts(), "leftovers").values():
        names.update(result["vms"])
    return sorted(filter(VM_NAME.fullmatch, names))


def delete(xpath):
    run("cibadmin", "--delete-all", "--force", "--xpath", xpath)


def stop(vm, hosts):
    """A deleted resource would lose on-fail=block, so it must stop first."""
    run("crm_resource", "--resource", f"{vm}-clone", "--meta",
        "--set-parameter=target-role", "--parameter-value=Stopped")
    patience_s = SHUTDOWN_S
    for elapsed_s in cluster.poll():
        if not cluster.instances(vm) and is_idle():
            return
        if elapsed_s > patience_s:
            patience_s += SHUTDOWN_S
            cluster.on(hosts, "kill", vm=vm)
            run("crm_resource", "--cleanup", "--resource", vm, check=False)
    raise Failure(f"Pacemaker does not stop {vm}; see `pcs status`")


def is_idle():
    """Returns False while Pacemaker may still carry out an earlier plan."""
    dc = cluster.crm_mon().find("summary/current_dc").get("name")
    return dc and "S_IDLE" in run("crmadmin", "--status", dc, check=False)


def forget(vm, nodes):
    """kemarid refuses until the last votes and writes have ended."""
    for _ in cluster.poll(60):
        try:
            return cluster.task("qualify-forget", nodes, {"vm": vm})
        except Failure as failure:
            reason = str(failure)
    raise Failure(f"kemarid cannot forget {vm}: {reason}")


def remove(vm):
    cluster.say(f"Removing {vm}")
    hosts = online_hosts()
    if cluster.cib().find(f".//primitive[@id='{vm}']") is not None:
        stop(vm, hosts)
        delete(f"//clone[@id='{vm}-clone'] | //rsc_location[@rsc='{vm}-clone']")
    if cluster.cib().find(f".//*[@id='kemari-definition-{vm}']") is not None:
        run("kemarictl", "undefine", vm)
    nodes = set(cluster.nodes())
    if offline := nodes - set(cluster.request("status")["nodes"]):
        raise Failure(f"{vm} is stopped, but its files stay while "
                      f"{', '.join(sorted(offline))} is offline")
    forget(vm, nodes)
    for _ in cluster.poll():
        if cluster.cib().find(f".//lrm_resource[@id='{vm}']") is None:
            break
        run("crm_resource", "--refresh", "--resource", vm)
    for state in cluster.cib().iterfind("status/node_state"):
        for pair in state.iterfind("transient_attributes//nvpair"):
            if vm in pair.get("name") and pair.get("value"):
                run("attrd_updater", "--delete", "--name", pair.get("name"),
                    "--node", state.get("uname"))
    # Pacemaker 2.1.5 keeps a deleted attribute, with an empty value.
    delete(f"//transient_attributes//nvpair[contains(@name, '{vm}')]")
    # The files go last, because they show that the removal is unfinished.
    cluster.on(hosts, "remove", vm=vm)
