# SPDX-License-Identifier: GPL-2.0-or-later
"""kemarid sets what a guest cannot see, so `kemarictl check` accepts it."""

import socket
from xml.etree import ElementTree

import pytest

from kmrtest.component import cases, kemarictl, program, run

pytestmark = [pytest.mark.quick, pytest.mark.parallel]


@pytest.fixture
def domain(workdir):
    def write(devices="", head=""):
        path = workdir / "vm0.xml"
        path.write_text(
            f"<domain type='qemu'><name>vm0</name><memory>65536</memory>{head}"
            f"<features><acpi/></features><devices>{devices}</devices>"
            "</domain>")
        return path
    return write


def derive(path, *mode):
    """Returns the XML that kemarid starts, after a check without findings."""
    assert f"error: {path}:1:" not in kemarictl("check", path, status=None)
    text = run(program("tests/check/derive"), path, *mode)
    path.write_text(text)
    assert run(program("tests/check/derive"), path, *mode) == text
    return ElementTree.fromstring(kemarictl("check-files", path))


# The guest sees a write cache, except with writethrough and directsync.
@pytest.mark.parametrize("cache, shared, replicated", [
    ("default", "none", "none"),
    ("none", "none", "none"),
    ("writeback", "none", "writeback"),
    ("unsafe", "none", "writeback"),
    ("writethrough", "directsync", "writethrough"),
    ("directsync", "directsync", "directsync")])
def test_cache_mode_keeps_write_cache(domain, cache, shared, replicated):
    disk = (f"<disk><driver type='qcow2' cache='{cache}' io='io_uring'/>"
            "<target dev='vda'/></disk>")
    for expected, *mode in (shared,), (replicated, "replicated"):
        driver = derive(domain(disk), *mode).find(".//driver")
        assert driver.get("cache") == expected
        direct = expected in ("none", "directsync")
        assert driver.get("io") == ("native" if direct else None)


@cases(
    "device, path, attributes",
    vhost=("<interface type='bridge'><model type='virtio'/>"
           "<driver name='vhost' queues='2'/></interface>",
           "interface/driver", {"name": "qemu", "queues": "2"}),
    default_vhost=("<interface type='network'><model type='virtio'/>"
                   "</interface>", "interface/driver", {"name": "qemu"}),
    scsi_iothread=("<controller type='scsi' model='virtio-scsi'>"
                   "<driver iothread='1' queues='2'/></controller>",
                   "controller/driver", {"queues": "2"}),
    iothreads=("<disk><driver copy_on_read='on'><iothreads><iothread id='2'/>"
               "<iothread id='3'/></iothreads></driver><target dev='vda'/>"
               "<readonly/></disk>", "disk/driver", {"iothread": "2"}),
    sound_server=("<audio id='1' type='pulseaudio' serverName='a'><input/>"
                  "</audio><graphics type='spice'/>",
                  "audio", {"id": "1", "type": "spice"}),
    stale_socket=("<channel type='unix'><source mode='bind' path='/run/libvirt"
                  "/qemu/channel/3-vm0/a'/></channel>",
                  "channel", {"type": "unix"}),
    foreign_address=("<graphics type='vnc' listen='192.0.2.251'/>",
                     "graphics", {"type": "vnc"}))
def test_backend_is_adapted(domain, device, path, attributes):
    element = derive(domain(device)).find(f"devices/{path}")
    assert (element.attrib, len(element)) == (attributes, 0)


@cases(
    "attributes, content, refused",
    macvtap=("type='direct'", "<source dev='a' mode='bridge'/>", False),
    passthrough=("type='direct'", "<source mode='passthrough'/>", True),
    port_profile=("type='direct'", "<virtualport type='802.1Qbh'/>", True),
    open_vswitch=("type='bridge'", "<virtualport type='openvswitch'/>", False),
    macvtap_filters=("type='direct' trustGuestRxFilters='yes'", "", True),
    bridge_filters=("type='bridge' trustGuestRxFilters='yes'", "", False),
    host_route=("type='ethernet'", "<source><route/></source>", True))
def test_nic_that_needs_libvirts_resume(domain, attributes, content, refused):
    path = domain(f"<interface {attributes}>{content}</interface>")
    printed = kemarictl("check", path, status=None)
    assert (f"error: {path}:1:" in printed) == refused
    assert ("does not survive a takeover" in printed) == refused


def test_display_port_is_kept_if_free(domain):
    with socket.create_server(("127.0.0.1", 0)) as other:
        port = str(other.getsockname()[1])
        display = f"<graphics type='vnc' port='{port}' autoport='no'/>"
        assert derive(domain(display)).find(".//graphics").attrib == {
            "type": "vnc", "port": "-1"}
    assert derive(domain(display)).find(".//graphics").get("port") == port


@cases("attribute", libvirt_9_0="", libvirt_9_2="firmware='efi'")
def test_selected_firmware_is_not_selected_again(domain, attribute):
    boot = derive(domain(head=(
        f"<os {attribute}><firmware><feature name='secure-boot' enabled='yes'/>"
        "</firmware><loader>/code.fd</loader></os>"))).find("os")
    assert (boot.attrib, [child.tag for child in boot]) == ({}, ["loader"])


def test_uuid_needs_no_hyphens(domain):
    root = derive(domain(head="<uuid>4DEA22B31d52d8f32516782e98ab3fa0</uuid>"))
    assert root.findtext("uuid") == "4dea22b3-1d52-d8f3-2516-782e98ab3fa0"
