# SPDX-License-Identifier: GPL-2.0-or-later
"""The support bundle of a real node; see also component/test_report.py."""

import pytest

from kmrtest import schema
from kmrtest.lab import admin, cluster, pair

pytestmark = [pytest.mark.parallel,
              pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)]

HANG_DAEMONS = """for service in kemarid libvirtd pacemaker; do
    read -r pid _ </run/lab/$service
    kill -STOP $pid
    kill -STOP $pid $(</proc/$pid/task/$pid/children)
done"""


def collect(node):
    """Returns a function that reads a file of a new report without secrets."""
    top = pair.shell(node, "cd $(mktemp -d); pwd; file=$(kemarictl report); "
                     "tar -xf $file --strip-components=1; rm $file").strip()
    text = pair.on(node, "grep", "-r", "", top)
    assert [line for line in text.splitlines() if "s3cr" in line] == []
    return lambda name: pair.on(node, "cat", f"{top}/{name}")


@pytest.mark.disks("replicated")
def test_report_with_running_and_hung_daemons(vm):
    node = vm.primary
    admin.pcs("stonith create ipmi fence_ipmilan ip=127.0.0.1 username=admin "
              "password=s3cr-old pcmk_host_list=none --disabled --force")
    admin.pcs("stonith update ipmi password=s3cr-new --force")
    pair.wait_for_output(node, "cat /var/log/pacemaker/pacemaker.log",
                         "s3cr-new")

    read = collect(node)
    status, = schema.parse("status", read("status.json"))["pairs"]
    assert status["primary"]["node"] == node
    assert "fence_ipmilan" in read("cib.xml")
    assert "vm0" in read("crm_mon.txt")
    assert "promote" in read("var/log/pacemaker/pacemaker.log")
    vm.verify()

    admin.pcs("property set maintenance-mode=true")
    pair.shell(node, HANG_DAEMONS)
    read = collect(node)
    for name in "status.json", "domains.txt", "cib.xml":
        assert f"Not included: {name}" in read("README")
    assert "fence_ipmilan" in read("var/lib/pacemaker/cib/cib.xml")
    assert "<name>vm0</name>" in read("run/libvirt/qemu/vm0.xml")
    assert "PROTECTED" in read("run/kemari/events")
