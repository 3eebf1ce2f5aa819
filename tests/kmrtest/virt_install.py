# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs the virt-install of a Debian release with its defaults.

Those depend on the host, and a test machine may lack KVM. So virt-install gets
the capabilities of a real libvirtd, with those of KVM on Intel added.
"""

import re
from xml.etree import ElementTree

from kmrtest import build
from kmrtest.component import run

COMMON = ("debian11", "ubuntu22.04", "rhel9.0", "sle15sp4", "freebsd13.1",
          "win10", "win11", "win2k22")
SYSTEMS = {"bookworm": (*COMMON, "fedora37", "centos6.10"),
           "trixie": (*COMMON, "debian13", "win2k25")}
PACKAGES = {"bookworm": ("virtinst", "osinfo-db"),
            "trixie": ("virt-install", "osinfo-db")}
# Each other system gets the same hardware as one of these.
DISTINCT = [("bookworm", "debian11"), ("bookworm", "centos6.10"),
            ("bookworm", "win10"), ("bookworm", "win11"),
            ("trixie", "ubuntu22.04"), ("trixie", "freebsd13.1"),
            ("trixie", "win2k25"), ("trixie", "win11")]
ENLIGHTENMENTS = ("relaxed vapic spinlocks vpindex runtime synic stimer reset "
                  "vendor_id frequencies reenlightenment tlbflush ipi evmcs "
                  "avic emsr_bitmap xmm_input").split()
DOWNLOAD = """
    top=$1; . "$top/packaging/lib.sh"
    mirror_line "$2" >sources.list
    mkdir -p lists/partial
    apt=(apt-get -qq -o "Dir::Etc::SourceList=$PWD/sources.list"
         -o Dir::Etc::SourceParts=/dev/null -o "Dir::State::Lists=$PWD/lists"
         -o "Dir::Cache=$PWD" -o APT::Sandbox::User=root
         -o Dir::State::Status=/dev/null -o Acquire::Languages=none)
    "${apt[@]}" update
    "${apt[@]}" download "${@:4}"
    for archive in *.deb; do dpkg-deb --extract "$archive" "$3"; done"""


@build.prepared
def unpack(release):
    """Returns the /usr/share of the release's packages."""
    root = build.CACHE / f"virt-install-{release}"
    if not root.exists():
        with build.making(root) as new:
            run("bash", "-ec", DOWNLOAD, "bash", build.TOP, release, new,
                *PACKAGES[release], cwd=new.parent, timeout=600)
    return root / "usr/share"


def kvm_uri(on_host, directory):
    """Returns a URI of virt-install's test mode. `on_host` runs virsh."""
    host = on_host("virsh", "capabilities")
    host = re.sub("<vendor>.*</vendor>", "<vendor>Intel</vendor>", host)
    (directory / "caps").write_text(
        host.replace("<domain type='qemu'/>", "<domain type='kvm'/>"))
    values = "".join(f"<value>{name}</value>" for name in ENLIGHTENMENTS)
    guest = on_host("virsh", "domcapabilities", "--virttype", "qemu",
                    "--machine", "q35")
    guest = guest.replace(
        "<mode name='host-passthrough' supported='no'/>",
        "<mode name='host-passthrough' supported='yes'>"
        "<enum name='hostPassthroughMigratable'><value>on</value></enum>"
        "</mode>")
    (directory / "domcaps").write_text(guest.replace(
        "<features>", "<features><hyperv supported='yes'>"
        f"<enum name='features'>{values}</enum></hyperv>"))
    return ("__virtinst_test__test:///default,fakeuri=qemu:///system,"
            f"caps={directory}/caps,domcaps={directory}/domcaps")


def print_xml(release, system, uri, directory):
    """Returns the domain vm0 as it is after an installation from a CD."""
    share = unpack(release)
    (directory / "cd.iso").write_bytes(bytes(2048))
    return run(
        "env", f"PYTHONPATH={share}/virt-manager",
        f"OSINFO_SYSTEM_DIR={share}/osinfo", f"XDG_CACHE_HOME={directory}",
        "/usr/bin/python3", "-c",
        "from virtinst import virtinstall; virtinstall.runcli()",
        "--connect", uri, "--name", "vm0", "--osinfo", system, "--memory", 384,
        "--cdrom", directory / "cd.iso",
        "--disk", f"{directory}/vm0.qcow2,size=1",
        "--print-xml", 2, stderr=None, timeout=120)


def hardware(xml):
    """Returns the machine without its identity, its size and its paths."""
    ignored = ("uuid", "memory", "currentMemory", "vcpu", "mac", "source")
    return sorted((each.tag, sorted(each.items()))
                  for each in ElementTree.fromstring(xml).iter()
                  if each.tag not in ignored and "libosinfo" not in each.tag)
