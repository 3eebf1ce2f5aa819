# SPDX-License-Identifier: GPL-2.0-or-later
"""Describes a node, on which nothing has to be installed yet.

release           Debian's code name
installed         whether the node has all `packages`
extras            the optional packages of Kemari that it has
cluster, nodes    the names in corosync.conf
running           whether Pacemaker runs
used              whether the node has resources or ownership records
fresh             whether it is unused, with at most Debian's corosync.conf
fabric_devices    whether kemari.conf lists any
vms               the VMs that have a resource
adopting          the VMs whose adoption was interrupted here
domains           the VMs that libvirt has, or that the cluster has ever run
"""

import hashlib
import platform
import re
from pathlib import Path
from xml.etree import ElementTree

from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.kemari import VM, pairs_of, query_cib, query_status

COROSYNC_CONF = Path("/etc/corosync/corosync.conf")
KEMARI_CONF = Path("/etc/kemari/kemari.conf")
CIB_FILE = Path("/var/lib/pacemaker/cib/cib.xml")
STATE_DIR = Path("/var/lib/kemari")
EXTRAS = ["cockpit-kemari"]


def package_field(module, field, *packages):
    return module.run_command(
        ["dpkg-query", "--show", f"--showformat=${{{field}}}\n", *packages],
        expand_user_and_vars=False)[1].split()


def is_placeholder(module, conf):
    return not conf or hashlib.md5(conf).hexdigest() in package_field(
        module, "Conffiles", "corosync")


def values(conf, key):
    return re.findall(rf"^\s*{key}\s*:\s*(.*?)\s*$",
                      conf.decode(errors="replace"), re.M)


def stems(directory, pattern):
    return [path.stem for path in Path(directory).glob(pattern)]


def vm_names(module, cib):
    """A resource's ID may differ from the name of its VM."""
    names = {pair["resource"]: name
             for name, pair in pairs_of(query_status(module)).items()}
    return [names.get(vm.get("id"), vm.get("id"))
            for vm in cib.findall(f"configuration/resources//{VM}")]


def main():
    module = AnsibleModule(
        {"packages": {"type": "list", "elements": "str", "required": True}},
        supports_check_mode=True)
    packages = module.params["packages"]
    conf = COROSYNC_CONF.read_bytes() if COROSYNC_CONF.exists() else b""
    cib = query_cib(module)
    running = cib is not None
    if not running:
        cib = ElementTree.fromstring(
            CIB_FILE.read_bytes() if CIB_FILE.exists() else "<cib/>")
    records = stems(STATE_DIR, "*.state")
    used = bool(records or cib.findall("configuration/resources/*"))
    module.exit_json(
        release=platform.freedesktop_os_release()["VERSION_CODENAME"],
        installed=package_field(module, "db:Status-Status", *packages)
        == ["installed"] * len(packages),
        extras=[name for name in EXTRAS if package_field(
            module, "db:Status-Status", name) == ["installed"]],
        cluster="".join(values(conf, "cluster_name")),
        nodes=values(conf, "name") or values(conf, "ring0_addr"),
        running=running,
        used=used,
        fresh=not used and is_placeholder(module, conf),
        fabric_devices=KEMARI_CONF.exists() and bool(re.search(
            rb"^\s*fabric_devices\s*=.*\w", KEMARI_CONF.read_bytes(), re.M)),
        vms=vm_names(module, cib),
        adopting=stems(STATE_DIR, "*.transfer"),
        domains=records + stems(STATE_DIR, "*.transfer")
        + stems("/etc/libvirt/qemu", "*.xml")
        + stems("/run/libvirt/qemu", "*.xml"))


if __name__ == "__main__":
    main()
