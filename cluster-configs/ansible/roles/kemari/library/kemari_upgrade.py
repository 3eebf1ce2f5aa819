# SPDX-License-Identifier: GPL-2.0-or-later
"""Moves the guest `vm` to the installed emulator of a `release` of QEMU."""

from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.kemari import pairs_of, query_status


def qemus(module, vm):
    pair = pairs_of(query_status(module)).get(vm, {})
    return [pair[role] for role in ("primary", "standby") if pair.get(role)]


def main():
    module = AnsibleModule(
        {"vm": {"required": True}, "release": {"required": True}},
        supports_check_mode=True)
    vm, release = module.params["vm"], module.params["release"]
    before = qemus(module, vm)
    if module.check_mode:
        module.exit_json(changed=any(
            qemu["replaced"] or not str(qemu["qemu"]).startswith(f"{release}.")
            for qemu in before))
    _, out, _ = module.run_command(
        ["kemarictl", "upgrade", vm, f"--release={release}"], check_rc=True)
    module.exit_json(changed=qemus(module, vm) != before, stdout=out)


if __name__ == "__main__":
    main()
