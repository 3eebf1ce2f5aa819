# SPDX-License-Identifier: GPL-2.0-or-later
"""Configures the device fence-`node`, and waits until Pacemaker has started it.

The device gets the `agent`, with the `options` and `secrets` as parameters. It
keeps any other parameters. Unlike pcs, this puts no secret on a command line.
"""

from xml.etree.ElementTree import Element, SubElement, fromstring, tostring

from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.kemari import query_cib


def new_device(name, agent):
    device = Element("primitive", {"class": "stonith"}, id=name, type=agent)
    operations = SubElement(device, "operations")
    for action, interval in ("start", "0s"), ("monitor", "60s"):
        SubElement(operations, "op", id=f"{name}-{action}-interval-{interval}",
                   name=action, interval=interval, timeout="60s")
    return device


def set_parameter(device, name, value):
    group = device.find("instance_attributes")
    if group is None:
        group = SubElement(device, "instance_attributes",
                           id=f"{device.get('id')}-instance_attributes")
    pair = group.find(f"nvpair[@name='{name}']")
    if pair is None:
        pair = SubElement(group, "nvpair", id=f"{group.get('id')}-{name}",
                          name=name)
    pair.set("value", str(int(value) if isinstance(value, bool) else value))


def store(module, device):
    code, _, error = module.run_command(
        ["cibadmin", "--modify", "--allow-create", "--scope=resources",
         "--xml-pipe"], data=tostring(device, "unicode"))
    if code != 0:
        # The rest of the output may be the CIB, with other devices' secrets.
        reason = error.partition("\n")[0]
        module.fail_json(f"Cannot store {device.get('id')}: {reason}")


def is_started(module, name):
    _, out, _ = module.run_command(["crm_mon", "--output-as=xml"],
                                   check_rc=True)
    return bool(fromstring(out).findall(
        f"resources//resource[@id='{name}'][@role='Started'][@failed='false']"))


def main():
    module = AnsibleModule(
        {"node": {"required": True},
         "agent": {"required": True},
         "options": {"type": "dict", "default": {}},
         "secrets": {"type": "dict", "default": {}, "no_log": True},
         "timeout": {"type": "int", "required": True}},
        supports_check_mode=True)
    params = module.params
    name = f"fence-{params['node']}"
    cib = query_cib(module)
    if cib is None:
        module.fail_json("Pacemaker does not answer.")
    device = cib.find(f"configuration/resources//primitive[@id='{name}']")
    if device is None:
        device = new_device(name, params["agent"])
    if device.get("type") != params["agent"]:
        module.fail_json(f"{name} has the agent {device.get('type')}. Correct "
                         "kemari_fence_agent, or delete the device.")
    before = tostring(device)
    for key, value in {"pcmk_host_list": params["node"], **params["options"],
                       **params["secrets"]}.items():
        set_parameter(device, key, value)
    changed = tostring(device) != before
    if module.check_mode or not changed and is_started(module, name):
        module.exit_json(changed=changed)
    if changed:
        store(module, device)
    module.run_command(
        ["crm_resource", "--wait", f"--timeout={params['timeout']}s"])
    # A device starts only if its agent can log in.
    if not is_started(module, name):
        module.fail_json(
            f"{name} does not start; see `crm_mon -1`. Correct its parameters, "
            f"or repair it and run `crm_resource --cleanup -r {name}`.",
            changed=changed)
    module.exit_json(changed=changed)


if __name__ == "__main__":
    main()
