# SPDX-License-Identifier: GPL-2.0-or-later
"""A macvtap device is up where the guest runs. See docs/design/failover.md."""

import re

import pytest

from kmrtest.lab import (admin, base, cluster, configure, disks, faults, net,
                         nonpromotable, pair, plain)
from kmrtest.lab.client import mac
from kmrtest.lab.protected import ProtectedVM, create_command
from kmrtest.wait import wait_for

pytestmark = [pytest.mark.parallel, pytest.mark.lab(**cluster.RELAXED_TIMEOUTS)]


def use_macvtap():
    """The nodes share /dev/tapN, so each needs its own range of ifindexes."""
    for node in base.nodes():
        net.ip_batch(node, [f"link add unused{n} type bridge"
                            for n in range(20 * base.number_of(node))])
    configure.domain("type='bridge'", "type='direct'")
    configure.domain("bridge='br-guest'", "dev='br-guest' mode='bridge'")


class AdoptedVM(ProtectedVM):
    def create(self, command):
        use_macvtap()
        plain.start("node1")
        admin.run("kemarictl adopt vm0", "node1")


@pytest.fixture
def vm_class():
    return AdoptedVM


def devices_up(node):
    return re.findall(r"macvtap\d+", pair.shell(node, "ip -br link show up"))


def assert_up_only_on(node):
    wait_for(f"the only macvtap device that is up to be on {node}",
             lambda: list(filter(devices_up, base.nodes())) == [node], 20, 0.2)


@pytest.mark.reuse_lab
def test_handover(vm):
    admin.run("kemarictl handover vm0")
    assert_up_only_on(vm.standby)
    vm.assert_recovers(on=vm.standby)
    assert_up_only_on(vm.standby)


@pytest.mark.reuse_lab
def test_takeover(vm):
    faults.signal_qemu(vm.primary)
    assert_up_only_on(vm.standby)
    vm.assert_recovers(on=vm.standby)


@pytest.mark.reuse_lab
def test_restarted_kemarid_reports_and_repairs_the_device(vm):
    """The kernel keeps it down while another device has its address."""
    admin.run("kemarictl unprotect vm0 --for 10m", vm.primary)
    device, = devices_up(vm.primary)
    faults.systemctl(vm.primary, "stop", "kemarid")
    net.ip_batch(vm.primary, [
        f"link set {device} down",
        f"link add rival link br-guest address {mac('vm0')} type macvlan",
        "link set rival addrgenmode none", "link set rival up"])
    faults.systemctl(vm.primary, "start", "kemarid")
    fault = f"the guest has no network on {vm.primary}: its macvtap device"
    pair.wait_for_output(vm.third, "kemarictl status vm0", fault, 20)
    pair.assert_kemarictl(vm.third, "status vm0", 2, fault)

    net.ip_batch(vm.primary, ["link del rival"])
    assert_up_only_on(vm.primary)
    admin.run("kemarictl protect vm0", vm.primary)
    vm.assert_recovers(on=vm.primary)


@pytest.mark.reuse_lab
def test_only_a_takeover_sets_the_uplink_up(vm):
    fault = f"the standby has no network on {vm.standby}"
    net.ip_batch(vm.standby, ["link set br-guest down"])
    admin.wait_for_reason(fault, timeout=20)
    pair.assert_kemarictl(vm.third, "handover vm0", 1, fault)
    faults.signal_qemu(vm.primary)
    vm.assert_recovers(on=vm.standby)


@pytest.mark.reuse_lab
def test_standby_in_the_wrong_vlan_is_noticed(vm):
    port = net.port_name(vm.standby, "guest")
    pair.wait_for_output(vm.third, "kemarictl status vm0", "network   ok", 20)
    net.ip_batch("switch", [f"link set {port} nomaster"])
    admin.wait_for_reason("is not the same network", timeout=20)
    pair.assert_kemarictl(vm.third, "status vm0", 1, "standby-network")
    pair.assert_kemarictl(vm.third, "drill vm0", 1, "is not the same network")
    net.ip_batch("switch", [f"link set {port} master br-guest"])
    pair.wait_for_output(vm.third, "kemarictl status vm0", "network   ok", 20)
    vm.client.wait_for_answers()


def test_migration(lab):
    use_macvtap()
    nonpromotable.create()
    source = nonpromotable.wait_running()
    client = nonpromotable.start_client()
    admin.run("crm_resource --move --resource vm0")
    assert_up_only_on(nonpromotable.wait_running(not_on=source))
    nonpromotable.assert_served(client)


def test_unchecked_vm_with_receive_filters_gets_no_standby(lab):
    use_macvtap()
    configure.domain("type='direct'", "& trustGuestRxFilters='yes'")
    disks.prepare("replicated")
    pair.on("node1", *create_command("replicated"))
    admin.wait_for_reason("trustGuestRxFilters")
    admin.assert_never_entered(0, "STANDBY_STARTING")
