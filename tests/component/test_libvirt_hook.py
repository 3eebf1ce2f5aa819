# SPDX-License-Identifier: GPL-2.0-or-later
"""Tests which domains the libvirt hook keeps from starting beside a VM."""

from pathlib import Path
from urllib.parse import quote

import pytest

from kmrtest.component import cases, kemarictl, mount_tmpfs

pytestmark = [pytest.mark.quick, pytest.mark.parallel]

VM = """<domain type='qemu'><name>vm0</name><memory>65536</memory><devices>
<disk><source file='/images/own'/><target dev='vda'/>
<backingStore><source file='/images/base'/></backingStore></disk>
<disk><source file='/images/common'/><target dev='vdb'/><shareable/></disk>
<disk><source protocol='rbd' name='pool/own'/><target dev='vdc'/></disk>
</devices></domain>"""
AGENT = "class='ocf' provider='kemari' type='vm'"
CIB = f"""<cib><configuration><resources>
<template id='kemari-definition-vm0' {AGENT}>
<instance_attributes id='kemari-attributes-vm0'>
<nvpair id='kemari-disks-vm0' name='disks' value='shared'/>
<nvpair id='kemari-domain-vm0' name='domain' value='{quote(VM)}'/>
</instance_attributes></template>
<primitive id='vm0' {AGENT}/></resources></configuration></cib>"""
POOL = "<poolstate><pool><target><path>/images/</path></target></pool>" \
       "</poolstate>"


@cases("disk, taken",
       same=("<source file='/images/own'/>", "own"),
       other_spelling=("<source file='/images/.//own'/>", "own"),
       volume=("<source pool='p' volume='own'/>", "own"),
       base=("<source file='/images/base'/>", "base"),
       reader=("<source file='/images/own'/><readonly/>", None),
       shareable=("<source file='/images/common'/>", None),
       unrelated=("<source file='/images/other'/>", None))
def test_writer_of_a_vms_image_is_refused(settings_file, disk, taken):
    output = start_other(disk, status=1 if taken else 0)
    assert (f"the image /images/{taken} belongs to the VM vm0"
            in output) == bool(taken)


def test_default_ceph_conf_names_no_other_cluster(settings_file):
    assert "belongs to the VM vm0" in start_other(
        "<source protocol='rbd' name='pool/own'>"
        "<config file='/etc/ceph/ceph.conf'/></source>", status=1)


def start_other(disk, status):
    mount_tmpfs("/var/lib/pacemaker")
    for path, text in (("/var/lib/pacemaker/cib/cib.xml", CIB),
                       ("/run/libvirt/storage/p.xml", POOL)):
        Path(path).parent.mkdir(parents=True, exist_ok=True)
        Path(path).write_text(text)
    # Kemari itself would accept neither this type nor so many devices.
    domain = (f"<domain type='hvf'><name>other</name><devices>{'<hub/>' * 2000}"
              f"<disk>{disk}</disk></devices></domain>")
    return kemarictl("guard-start", input=domain, status=status)
