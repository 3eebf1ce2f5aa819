# SPDX-License-Identifier: GPL-2.0-or-later
"""Waits until all `nodes` are online, and the `vms` are protected.

By default, these are the promotable VMs that are not stopped. Their names are
returned in `protected`. With `restarted`, the local kemarid must also run the
installed program. The `timeout` pauses while a VM synchronizes.
"""

import os
import time

from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.kemari import (POLL_S, VM, pairs_of, query_cib,
                                         query_status)


def check_restarted(module):
    """The package installs without an error if it cannot restart kemarid."""
    module.run_command(["kemarid", "-t"], check_rc=True)
    pid = module.run_command(["systemctl", "show", "--property=MainPID",
                              "--value", "kemarid"], check_rc=True)[1].strip()
    program = f"/proc/{pid}/exe"
    if not (os.path.exists(program)
            and os.path.samefile(program, module.get_bin_path("kemarid"))):
        module.fail_json("The installed kemarid does not run. See `journalctl "
                         "-u kemarid`, and run `systemctl restart kemarid`.")


def node_problems(nodes, status, cib):
    if status is None:
        return ["kemarid does not answer"]
    if cib is None:
        return ["Pacemaker does not answer"]
    if not status["quorate"]:
        return [f"{status['node']} has no quorum"]
    joined = [state.get("uname")
              for state in cib.findall("status/node_state[@join='member']")]
    needed = ["fencer"] if status["vote_only"] else ["fencer", "libvirt"]
    return [
        *(f"kemarid has no connection to {peer}"
          for peer in needed if not status[peer]),
        *(f"{daemon} is offline on {node}" for node in nodes
          for daemon, online in [("Pacemaker", joined),
                                 ("kemarid", status["nodes"])]
          if node not in online)]


def running_vms(pairs, cib):
    def ids(path):
        return {vm.get("id") for vm in cib.findall(path)}

    non_promotable = ids(f".//{VM}") - ids(f".//clone//{VM}")
    return sorted(name for name, pair in pairs.items()
                  if pair["state"] != "stopped"
                  and (pair["resource"] or name) not in non_promotable)


def vm_problem(name, pair):
    if pair is None:
        return f"kemarid does not know {name}"
    if pair.get("stale"):
        return f"kemarid does not report from a node of {name}"
    if pair["state"] != "protected":
        return f"{name} is {pair['state']}: {pair['reason']}".rstrip(": ")
    # A restarted kemarid knows a QEMU's version when it has adopted the QEMU.
    if not all(pair[role] and pair[role]["qemu"]
               for role in ("primary", "standby")):
        return f"kemarid has not adopted a QEMU of {name}"
    return None


def main():
    module = AnsibleModule(
        {"nodes": {"type": "list", "elements": "str", "required": True},
         "vms": {"type": "list", "elements": "str"},
         "restarted": {"type": "bool", "default": False},
         "timeout": {"type": "int", "required": True}},
        supports_check_mode=True)
    if module.params["restarted"]:
        check_restarted(module)
    left_s = module.params["timeout"]
    while True:
        began = time.monotonic()
        status, cib = query_status(module), query_cib(module)
        problems = node_problems(module.params["nodes"], status, cib)
        syncing = False
        if not problems:
            pairs, vms = pairs_of(status), module.params["vms"]
            vms = running_vms(pairs, cib) if vms is None else vms
            problems = [problem for vm in vms
                        if (problem := vm_problem(vm, pairs.get(vm)))]
            syncing = any(pair["state"] == "syncing" for pair in pairs.values())
        if not problems:
            module.exit_json(protected=vms)
        if left_s <= 0:
            module.fail_json(f"{'; '.join(problems)}. See `kemarictl status`.")
        time.sleep(POLL_S)
        if not syncing:
            left_s -= time.monotonic() - began


if __name__ == "__main__":
    main()
