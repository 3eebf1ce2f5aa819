# SPDX-License-Identifier: GPL-2.0-or-later
"""Lets libvirt and the engine judge the advice of `kemarictl check`."""

import functools
import json
import re
from itertools import product
from string import ascii_lowercase
from xml.etree import ElementTree

import pytest

from kmrtest import build, virt_install
from kmrtest.component import TIMEOUT, Process, children, program, run
from kmrtest.domains import Domain, each_sample

pytestmark = pytest.mark.parallel

# The patched emulator is mounted over the distribution's.
EMULATOR = "/usr/bin/qemu-system-x86_64"
ORDINARY_DOMAIN = f"""<domain type='qemu'>
<name>web1</name><memory unit='MiB'>256</memory><vcpu>2</vcpu>
<os><type arch='x86_64' machine='q35'>hvm</type></os>
<features><acpi/><apic/><vmport state='off'/></features>
<devices><emulator>{EMULATOR}</emulator>
<disk type='network' device='disk'><driver name='qemu' type='raw'/>
<source protocol='nbd' name='web1'><host name='192.0.2.7' port='10809'/>
</source><target dev='vda' bus='virtio'/></disk>
<interface type='bridge'><source bridge='br0'/><model type='virtio'/>
</interface>
<graphics type='vnc'/><video><model type='virtio'/></video>
<memballoon model='virtio' freePageReporting='on'/>
</devices></domain>
"""
PREPARE = json.dumps({"execute": "x-kemari-prepare", "arguments": {
    "instance": "11111111-2222-4333-8444-555555555555",
    "peer": "66666666-2222-4333-8444-555555555555", "generation": 1}})


@pytest.fixture(scope="module")
def sandbox_log(tmp_path_factory):
    return tmp_path_factory.mktemp("libvirt") / "sandbox.log"


@pytest.fixture(autouse=True)
def keep_sandbox_log(sandbox_log, on_failure):
    on_failure(lambda _: sandbox_log.read_text(errors="replace")[-4000:])


@pytest.fixture(scope="module")
def on_host(sandbox_log):
    """Runs a command in namespaces with a libvirtd and the patched emulator."""
    command = [build.TESTS / "unit/libvirt-sandbox", "sh", "-c",
               "echo ready; cat"]
    with Process(command, sandbox_log) as sandbox:
        sandbox.wait_output("ready")
        [unshare] = children(sandbox.pid)
        [init] = children(unshare)
        inside = functools.partial(run, "nsenter", "--target", init, "--mount",
                                   "--net", "--pid", "--ipc", "--uts")
        inside("mount", "--bind", build.emulator(), EMULATOR)
        inside("ip", "link", "add", "br0", "type", "bridge")
        # SPICE listens on 127.0.0.1 only if the host has another IPv4 address.
        inside("ip", "address", "add", "192.0.2.1/24", "dev", "br0")
        yield inside
        sandbox.communicate(timeout=TIMEOUT)


@pytest.fixture
def kemarictl(on_host):
    return functools.partial(on_host, program("kemarictl"))


def set_backend(device, kind, *obsolete):
    device.set("type", kind)
    device[:] = [child for child in device
                 if child.tag not in ("source", *obsolete)]


def use_local_backends(tree, directory):
    """Gives the guest's devices backends that this machine has."""
    for cpu in tree.findall("cpu"):
        if cpu.get("mode") != "custom":
            for name in "mode", "migratable", "match":
                cpu.attrib.pop(name, None)
        cpu.set("check", "none")
    for devices in tree.findall("devices[tpm]"):  # kemarid adds this image.
        devices.append(ElementTree.fromstring(
            "<disk><target dev='vdtpm' bus='virtio'/></disk>"))
    for disk in tree.findall("devices/disk"):
        set_backend(disk, "file", "backingStore", "auth")
        if disk.get("device") not in ("cdrom", "floppy"):
            driver = disk.find("driver[@type]")
            image = directory / disk.find("target").get("dev")
            run("qemu-img", "create", "-f",
                "raw" if driver is None else driver.get("type"), image, "1M")
            ElementTree.SubElement(disk, "source", file=str(image))
    for nic in tree.findall("devices/interface"):
        set_backend(nic, "bridge", "target", "virtualport", "filterref",
                    "bandwidth")
        ElementTree.SubElement(nic, "source", bridge="br0")
    for tag, kind in ("serial", "pty"), ("console", "pty"), ("channel", "unix"):
        for device in tree.findall(f"devices/{tag}"):
            if not device.get("type", "").startswith("spice"):
                set_backend(device, kind, "log", "protocol")
    for graphics in tree.findall("devices/graphics"):
        graphics.attrib = {"type": graphics.get("type"), "autoport": "yes"}
        del graphics[:]


@each_sample
def test_advised_domain_starts_and_is_accepted(on_host, sample, workdir):
    domain = Domain(sample, workdir, EMULATOR, on_host)
    assert domain.errors() == domain.expected_errors()
    unfixable = domain.follow_advice()
    assert domain.errors(ignore=unfixable) == set()
    if unfixable:
        return
    # The CPU modes host-model and host-passthrough need KVM.
    assert [finding for finding in domain.check()["findings"]
            if finding["element"] == "libvirt"
            and "host-" not in finding["text"]] == []

    tree = ElementTree.parse(domain.path)
    use_local_backends(tree, workdir)
    tree.write(domain.path)
    domain.path.write_text(
        on_host(program("tests/check/derive"), domain.path, stderr=None))
    name = tree.findtext("name").strip()
    on_host("virsh", "create", domain.path, "--paused")
    try:
        reply = on_host("virsh", "qemu-monitor-command", name, PREPARE)
        assert "return" in json.loads(reply), reply
    finally:
        on_host("virsh", "destroy", name)


def test_import_from_libvirt(on_host, kemarictl, workdir):
    original, result = workdir / "original.xml", workdir / "web1.xml"
    original.write_text(ORDINARY_DOMAIN)
    command = "import", "web1", f"--output={result}"
    assert "failed to get domain" in kemarictl(*command, status=1)
    on_host("virsh", "define", original)
    try:
        assert ("--keep-nvram --keep-tpm web1\n  kemarictl start web1"
                in kemarictl(*command))
        assert "can be protected" in kemarictl("check", result)
        assert "already exists" in kemarictl(*command, status=1)
    finally:
        on_host("virsh", "undefine", "web1")


@pytest.mark.parametrize("device, label", [
    ("<sound model='usb'/>", "sound"),
    ("<hostdev mode='subsystem' type='pci'><source><address bus='1' slot='0'/>"
     "</source></hostdev>", "hostdev PCI 0000:01:00.0")], ids=["sound", "pci"])
def test_visible_change_needs_consent(kemarictl, workdir, device, label):
    original, result = workdir / "original.xml", workdir / "vm.xml"
    original.write_text(
        ORDINARY_DOMAIN.replace("</devices>", device + "</devices>"))
    command = "import", original, f"--output={result}"
    output = kemarictl(*command, status=1)
    assert f"ERROR    line 13: {label}: " in output
    assert "add --allow-guest-changes" in output
    assert not result.exists()
    assert f"changed  line 13: {label}: " in kemarictl(
        *command, "--allow-guest-changes")


def test_disk_must_be_reservable(kemarictl, fake_command, workdir):
    path = workdir / "vm.xml"
    path.write_text(ORDINARY_DOMAIN)
    command = "check", path, "--disks=reserved"
    fake_command("kemari-reserve", f'. {build.TOP}/fence/kemari-reserve')
    fake_command("nbdinfo", "echo 1048576")
    assert "does not support reservations" in kemarictl(*command, status=1)
    fake_command("nbdinfo", f"echo {0x4b4d << 48}")
    kemarictl(*command)


@pytest.mark.parametrize("old, new, line", [
    ("<apic/>", "<apic eoi='maybe'/>", 4),
    ("<video><model", "<video><model heads='many'", 11)], ids=["apic", "video"])
def test_rejection_by_libvirt_has_a_line(kemarictl, workdir, old, new, line):
    path = workdir / "vm.xml"
    path.write_text(ORDINARY_DOMAIN.replace(old, new).replace(
        " freePageReporting='on'", ""))
    assert (f"{path}:{line}: libvirt: the domain is rejected"
            in kemarictl("check", path, status=1))


@pytest.mark.parametrize("count, text", [
    (400, "would get the QEMU device"), (4000, "and the limit is 512")])
def test_many_scsi_disks_are_refused(kemarictl, workdir, count, text):
    disks = "".join(
        f"<disk type='file'><source file='/{i}.img'/>"
        f"<target dev='sd{''.join(name)}'/></disk>"
        for i, name in zip(range(count), product(ascii_lowercase, repeat=3)))
    path = workdir / "many.xml"
    path.write_text(ORDINARY_DOMAIN.replace(
        "</devices>",
        f"<controller type='scsi' model='virtio-scsi'/>{disks}</devices>"))
    assert text in kemarictl("check", path, status=1)


def test_import_resolves_volume(on_host, kemarictl, workdir):
    original, result = workdir / "original.xml", workdir / "vm.xml"
    original.write_text(re.sub(
        "(?s)<source protocol.*</source>", "<source pool='p' volume='disk'/>",
        ORDINARY_DOMAIN.replace("'network'", "'volume'")))
    command = "import", original, "--disks=replicated", f"--output={result}"
    assert "virsh vol-path" in kemarictl(*command, status=1)
    (workdir / "disk").write_bytes(bytes(4096))
    on_host("virsh", "pool-create-as", "p", "dir", "--target", workdir)
    kemarictl(*command)
    assert f'<source file="{workdir}/disk"/>' in result.read_text()


@pytest.mark.parametrize("setting, network", [
    pytest.param("macTableManager", "<bridge macTableManager='libvirt'/>",
                 id="mac_table"),
    pytest.param("passthrough", "<forward mode='passthrough' dev='lo'/>",
                 id="passthrough"),
    pytest.param("trustGuestRxFilters", "<forward mode='bridge' dev='lo'/>"
                 "<portgroup name='a' trustGuestRxFilters='yes'/>",
                 id="receive_filters")])
def test_network_that_needs_libvirts_resume(on_host, kemarictl, workdir,
                                            setting, network):
    path = workdir / "any.xml"
    path.write_text(f"<network><name>{setting}</name>{network}</network>")
    on_host("virsh", "net-define", path)
    path.write_text(ORDINARY_DOMAIN.replace(
        "</devices>", f"<interface type='network'><source network='{setting}'/>"
        "</interface></devices>"))
    assert re.search(f"error: .*{setting}.* does not survive a takeover",
                     kemarictl("check", path, status=1))


def test_import_removes_unsupported_nvram(kemarictl, workdir):
    original, result = workdir / "original.xml", workdir / "vm.xml"
    original.write_text(ORDINARY_DOMAIN.replace("</os>", """
        <loader readonly='yes' type='pflash'
          >/usr/share/OVMF/OVMF_CODE_4M.fd</loader>
        <nvram format='qcow2'>/var/lib/vars.qcow2</nvram></os>"""))
    command = "import", original, f"--output={result}"
    assert "guest: the UEFI variables are" in kemarictl(*command, status=1)
    kemarictl(*command, "--allow-guest-changes")
    assert "nvram" not in result.read_text()


def test_import_explains_failed_rename(kemarictl, fake_command, workdir):
    original, result = workdir / "original.xml", workdir / "vm.xml"
    original.write_text(ORDINARY_DOMAIN)
    # The checker runs virsh after the output was found not to exist.
    fake_command("virsh", f'mkdir -p {result}; exec /usr/bin/virsh "$@"')
    assert "Is a directory" in kemarictl(
        "import", original, f"--output={result}", status=1)


def test_virt_install_defaults_are_accepted(on_host, kemarictl, workdir):
    uri = virt_install.kvm_uri(on_host, workdir)
    domains = {(release, system):
               virt_install.print_xml(release, system, uri, workdir)
               for release, systems in virt_install.SYSTEMS.items()
               for system in systems}
    assert "<stimer " in domains["trixie", "win11"]
    booted = [virt_install.hardware(domains[each])
              for each in virt_install.DISTINCT]
    original, result = workdir / "original.xml", workdir / "vm.xml"
    for system, xml in domains.items():
        assert virt_install.hardware(xml) in booted, system
        # libvirt validates the domain, and this machine may lack KVM.
        xml = xml.replace('"kvm"', '"qemu"').replace("host-passthrough",
                                                     "maximum")
        original.write_text(xml)
        consent = ["--allow-guest-changes"] if '"qxl"' in xml else []
        kemarictl("import", original, "--disks=replicated",
                  f"--output={result}", *consent)
        assert (virt_install.hardware(result.read_text())
                == virt_install.hardware(xml.replace('"qxl"', '"vga"'))), system
        result.unlink()
