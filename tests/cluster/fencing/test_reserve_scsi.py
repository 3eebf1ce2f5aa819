# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs kemari-reserve against the kernel's iSCSI target, in one VM node.

The target exports one LUN to three initiators. Each appears as a disk, and
stands for a node. With tcm_loop, Linux 6.1 would hang in PREEMPT AND ABORT.
"""

import contextlib
import uuid
from pathlib import Path

import pytest

from kmrtest import build
from kmrtest.component import unpacked_packages
from kmrtest.lab import admin, cluster, iscsi, ledger, nested, pair
from kmrtest.wait import wait_for

NODE = "node1"
A, B, C = DISKS = "/dev/sda", "/dev/sdb", "/dev/sdc"
# Two further nodes have a multipath device each, with a path to each portal.
M, N = "/dev/disk/m", "/dev/disk/n"
PATHS = {M: ["/dev/sdd", "/dev/sde"], N: ["/dev/sdf", "/dev/sdg"]}
RESERVE = "/usr/sbin/kemari-reserve"
ALUA_ACTIVE, ALUA_STANDBY = 0, 2
BLOCK = 4096
SECTORS = 8192
# The LUN's first two parts map to the same blocks, and writes to the second
# are slow. So one write can overtake another, as in an array with two queues.
SLOW_BLOCK = SECTORS * 512 // BLOCK
DELAY_MS = 20000  # Linux aborts a command after 30 s.
CREATE_LUN = f"""
modprobe brd rd_nr=1 rd_size={4 * SECTORS}
modprobe dm-delay
printf '%s\\n' '0 {SECTORS} linear /dev/ram0 0' \\
    '{SECTORS} {SECTORS} delay /dev/ram0 0 0 /dev/ram0 0 {DELAY_MS}' \\
    '{2 * SECTORS} {6 * SECTORS} linear /dev/ram0 {SECTORS}' |
    dmsetup create lun --noudevrules --noudevsync
dmsetup mknodes
"""

pytestmark = [
    pytest.mark.reuse_lab,
    pytest.mark.lab(why="the target needs a kernel of its own, and no peers",
                    nodes=1, vm_nodes=(NODE,), settings=nested.SETTINGS),
]


def shell(script):
    return pair.shell(NODE, script)


def run(script):
    return cluster.in_node(NODE, "bash", "-ec", script)


def reserve(arguments, program=RESERVE):
    return shell(f"{program} {arguments}")


def assert_refused(arguments, reason, program=RESERVE):
    done = run(f"{program} {arguments}")
    assert done.returncode == 1 and reason in done.stderr


def create_target():
    shell(CREATE_LUN + iscsi.serve("/dev/mapper/lun"))
    for number, disk in enumerate(DISKS, 1):
        # iscsistart opens only one session per address.
        shell(iscsi.admit(f"node{number}")
              + iscsi.log_in(f"node{number}", f"127.0.0.{number}"))
        wait_for(disk, lambda: run(f"test -b {disk}").returncode == 0, 60, 0.5)
    assert "not reserved" in reserve(f"show {A}")


@pytest.fixture(autouse=True)
def unreserved_lun(lab, on_failure):
    on_failure(lambda logs: shell("dmesg | tail -n 30"))
    lab.once(create_target)
    reserve(f"release {A}")


def write_command(disk, letter, block=0):
    return (f"printf {letter}%.0s {{1..{BLOCK}}} | dd of={disk} bs={BLOCK} "
            f"seek={block} oflag=direct iflag=fullblock conv=notrunc")


def writers(disks=DISKS):
    return [disk for disk in disks
            if run(write_command(disk, "x")).returncode == 0]


def first_byte(disk):
    return shell(f"dd if={disk} bs={BLOCK} count=1 iflag=direct")[0]


def writes_in_flight():
    return int(shell("dmsetup status --target delay lun").split()[4])


@contextlib.contextmanager
def slow_write():
    """A reserves the LUN, and its write of "o" stays in the target for long."""
    reserve(f"take 1 {A}")
    with cluster.spawn(NODE, "bash", "-c",
                       write_command(A, "o", SLOW_BLOCK)) as writer:
        wait_for("the write to reach the target", writes_in_flight, 30)
        yield
        writer.communicate()
    wait_for("the write to end", lambda: not writes_in_flight(), 30, 0.5)


def preempt_and_write(program=RESERVE):
    """B preempts A and writes "n". Returns what was still in flight between."""
    assert writes_in_flight(), "this machine is too slow for the test"
    reserve(f"preempt 9 {B}", program)
    in_flight = writes_in_flight()
    shell(write_command(B, "n"))
    return in_flight


def test_preemption_needs_a_reservation():
    assert_refused(f"preempt 1 {B}", "fence that node")


def test_only_the_holder_writes():
    run(f"{RESERVE} preempt 1 {B}")  # This leaves B with a key; C has none.
    reserve(f"take 1 {A}")
    assert "reserved, generation 1" in reserve(f"show {C}")
    assert writers() == [A]
    shell(write_command(A, "a"))
    assert first_byte(B) == first_byte(C) == "a"
    assert "res_holder=1" in shell("cat /run/target/pr/aptpl_kemari"), \
        "the reservation would not survive a power loss of the target"


def test_only_a_newer_generation_moves_the_reservation():
    reserve(f"take 1 {A}")
    reserve(f"take 2 {A}")
    reserve(f"preempt 3 {B}")
    assert writers() == [B]
    reserve(f"preempt 3 {B}")  # The command is idempotent.
    for command in "take", "preempt":
        assert_refused(f"{command} 2 {A}", "reserved under generation 3")
    assert_refused(f"take 3 {C}", "another node")
    assert writers() == [B]
    reserve(f"take 300 {C}")
    assert "generation 300" in reserve(f"show {A}")
    assert writers() == [C]
    reserve(f"release {A}")
    assert writers() == [A, B, C]


def test_preemption_waits_for_writes_in_flight():
    with slow_write():
        assert preempt_and_write() == 0
    assert first_byte(B) == "n"


def test_preemption_without_abort_lets_the_old_write_land():
    """This shows that test_preemption_waits_for_writes_in_flight can fail."""
    shell(f"sed s/--preempt-abort/--preempt/ {RESERVE} >/run/weak-reserve")
    with slow_write():
        assert preempt_and_write("sh /run/weak-reserve") == 1
    assert first_byte(B) == "o"


def test_write_under_an_earlier_key_is_not_aborted():
    """This is a known limitation: the target knows a write by its key."""
    with slow_write():
        reserve(f"take 2 {A}")
        assert preempt_and_write() == 1
    assert first_byte(B) == "o"


def test_unfinished_preemption_does_not_count():
    with slow_write():
        pid = shell(f"{RESERVE} preempt 2 {B} >/dev/null 2>&1 & echo $!")
        wait_for("the preemption to begin", lambda: f"{iscsi.NAME}:node2" in
                 shell(f"cat {iscsi.STORE}/pr/res_holder"), 30, 0.5)
        assert_refused(f"preempt 3 {C}", "fence that node")
        shell(f"kill -9 {pid}")
        assert_refused(f"preempt 2 {B}", "fence that node")
    reserve(f"take 3 {C}")
    assert writers() == [C]


@pytest.mark.parametrize("key, kind", [
    pytest.param("0x1234", 1, id="key"),
    pytest.param("0x4b4d000000000001", 5, id="type")])
def test_foreign_reservation_is_refused(key, kind):
    shell(f"""
        sg_turs {B} || sg_turs {B} || :
        sg_persist --out --register-ignore --param-sark={key} {B}
        sg_persist --out --reserve --param-rk={key} --prout-type={kind} {B}""")
    for command in "show", "take 5", "release":
        assert_refused(f"{command} {A}", f"{A}: another program has reserved")
    shell(f"sg_persist --out --clear --param-rk={key} {B}")


def test_only_whole_scsi_disks_are_accepted():
    shell(f"addpart {A} 1 2048 2048")
    for disk in A + "1", "/dev/mapper/lun", "/dev/vda":
        assert_refused(f"take 5 {disk}", f"{disk}: not a whole SCSI disk")
    shell(f"delpart {A} 1")


def test_disk_under_the_device_mapper_is_refused():
    shell("dmsetup create user --noudevrules --noudevsync "
          f"--table '0 8 linear {A} 0'")
    assert_refused(f"take 5 {A}", "as a part of dm-")
    shell("dmsetup remove --noudevsync user")


def test_standby_opens_the_disk_before_it_may_write():
    def read_until_prompt():
        output = ""
        while not output.endswith("qemu-io> "):
            character = qemu.stdout.read(1)
            assert character, f"qemu-io has exited: {output}"
            output += character
        return output

    def execute(command):
        print(command, file=qemu.stdin, flush=True)
        return read_until_prompt()

    reserve(f"take 1 {A}")
    shell(write_command(A, "a"))
    with cluster.spawn(NODE, "sh", "-c",
                       f"qemu-io -f raw -t none {B} 2>&1") as qemu:
        read_until_prompt()
        output = execute(f"read -P {ord('a')} 0 4k")
        assert "read 4096/4096" in output and "failed" not in output
        assert "write failed" in execute("write 0 4k")
        reserve(f"preempt 2 {B}")
        assert "wrote 4096/4096" in execute(f"write -P {ord('q')} 0 4k")
        assert first_byte(A) == "q"


def test_needs_only_cap_sys_rawio_and_read_access():
    """kemarid's unit restricts its capabilities and devices like this."""
    def confined(capabilities):
        allowed = "".join(",+" + name.removeprefix("CAP_").lower()
                          for name in capabilities)
        return (f"echo $$ >{cgroup}/cgroup.procs; setpriv --no-new-privs "
                f"--bounding-set=-all{allowed} {RESERVE}")

    unit = (build.TOP / "cluster-configs/kemarid.service.in").read_text()
    granted = {name for line in unit.splitlines()
               if line.startswith("CapabilityBoundingSet=")
               for name in line.partition("=")[2].split()}
    cgroup = "/run/devices/kemarid"
    shell(f"""
        mkdir /run/devices
        mount -t cgroup -o devices none /run/devices
        mkdir {cgroup}
        echo a >{cgroup}/devices.deny
        echo 'c 1:* rw' >{cgroup}/devices.allow
        echo 'b *:* r' >{cgroup}/devices.allow""")
    reserve(f"take 1 {A}")
    assert_refused(f"show {B}", "CAP_SYS_RAWIO",
                   confined(granted - {"CAP_SYS_RAWIO"}))
    for command in "show", "preempt 2", "take 3", "release":
        reserve(f"{command} {B}", confined(["CAP_SYS_RAWIO"]))


def create_multipath_devices():
    """No multipathd runs, so a test decides when a path fails or returns."""
    shell("modprobe dm-round-robin; mkdir -p /dev/disk")
    for number, (disk, paths) in enumerate(PATHS.items(), 4):
        node = f"node{number}"
        for portal, path in enumerate(paths, 1):
            shell(iscsi.admit(node, portal)
                  + iscsi.log_in(node, f"127.0.{portal}.{number}", portal))
            wait_for(path, lambda: run(f"test -b {path}").returncode == 0, 60)
        groups = " ".join(f"round-robin 0 1 0 {path}" for path in paths)
        shell(f"""
            dmsetup create {node} --uuid mpath-{node} --noudevrules \\
                --noudevsync \\
                --table '0 {8 * SECTORS} multipath 0 0 2 1 {groups}'
            ln -s /dev/$(ls /sys/block/{Path(path).name}/holders) {disk}""")


def set_path(disk, index, up):
    path = PATHS[disk][index]
    shell(f"""
        echo {"running" if up else "offline"} \\
            >/sys/block/{Path(path).name}/device/state
        dmsetup message $(cat /sys/block/{Path(path).name}/holders/*/dm/name) \\
            0 {"reinstate_path" if up else "fail_path"} {path}""")


@pytest.fixture
def multipath(lab, final_check):
    lab.once(create_multipath_devices)
    final_check(lambda: reserve(f"release {M}"))


def writing_paths():
    return writers([*PATHS[M], *PATHS[N], C])


def test_multipath_holder_writes_through_each_path(multipath):
    shell(f"sg_turs {C} || sg_turs {C} || :; sg_persist --out "
          f"--register-ignore --param-sark=0x4b6d000000000001 {C}")
    for command in "take 2", "take 3", "take 3":
        reserve(f"{command} {M}")
    assert writing_paths() == PATHS[M]
    assert_refused(f"take 3 {N}", "another node")
    assert_refused(f"preempt 2 {N}", "reserved under generation 3")
    set_path(M, 0, up=False)
    reserve(f"take 3 {M}")
    assert writers([M, N]) == [M]
    set_path(M, 0, up=True)


def test_multipath_path_returns_after_a_preemption(multipath):
    reserve(f"take 1 {M}")
    for disk in M, N:
        set_path(disk, 0, up=False)
    reserve(f"preempt 2 {N}")
    for disk in M, N:
        set_path(disk, 0, up=True)
    assert_refused(f"renew 1 {M}", "reserved under generation 2")
    assert writing_paths() == PATHS[N][1:]
    reserve(f"renew 3 {N}")
    assert writing_paths() == PATHS[N]


def test_multipath_standby_port_becomes_active(multipath):
    """With ALUA, a port in the standby state refuses most commands."""
    group = f"{iscsi.STORE}/alua/first"
    shell(f"""
        mkdir {group}
        echo 1 >{group}/tg_pt_gp_id
        echo first >{iscsi.GROUP}1/lun/lun_0/alua_tg_pt_gp
        echo {ALUA_STANDBY} >{group}/alua_access_state""")
    reserve(f"take 1 {M}")
    reserve(f"preempt 2 {N}")
    assert writing_paths() == PATHS[N][1:]
    shell(f"echo {ALUA_ACTIVE} >{group}/alua_access_state")
    reserve(f"renew 2 {N}")
    assert writing_paths() == PATHS[N]


def test_multipath_preemption_waits_for_the_second_path(multipath):
    reserve(f"take 1 {M}")
    with cluster.spawn(NODE, "bash", "-c",
                       write_command(PATHS[M][1], "o", SLOW_BLOCK)):
        wait_for("the write to reach the target", writes_in_flight, 30)
        reserve(f"preempt 2 {N}")
        assert not writes_in_flight()
        shell(write_command(N, "n"))
    assert first_byte(N) == "n"


def test_multipath_guest_continues_on_a_late_path(lab, multipath):
    class Guest(ledger.LedgerVM):
        def qemu_io(self, node, command, *options):
            return pair.on(node, "qemu-io", "-f", "raw", "-t", "none", *options,
                           "-c", command, N)

    lab.discard()
    guest = Guest("ledger")
    ledger.assemble()
    sector = "".join(f"\\x{byte:02x}"
                     for byte in Path(ledger.BOOT_SECTOR).read_bytes())
    xml = ledger.DOMAIN.format(
        name=guest.name, uuid=uuid.uuid4(),
        disks=ledger.DEVICE.format(form="raw", target="vda", path=M))
    shell(f'echo "{xml}" >{guest.xml}')
    shell(f'printf "{sector}" | dd of={M} conv=fsync')
    set_path(M, 1, up=False)
    admin.pcs(f"resource create ledger ocf:kemari:vm config={guest.xml} "
              "disks=reserved op promote timeout=300s op notify timeout=90s "
              "op monitor interval=0s timeout=90s promotable")
    nested.wait("the boot", lambda: guest.written(NODE) == 0)
    set_path(M, 1, up=True)
    set_path(M, 0, up=False)
    guest.write(protected=False)
    assert guest.ledger_on(NODE) == guest.ledger
    assert "retrying the request" in shell("cat /var/log/kemarid.out")


def test_multipathd_manages_the_paths(lab):
    """It rebuilds N's map, and reinstates a path that must stay read-only."""
    def set_state(state, shown):
        shell(f"echo {state} >/sys/block/{name}/device/state")
        pair.wait_for_output(NODE, "multipathd show paths raw format '%d %t'",
                             f"{name} {shown}")

    lab.once(create_multipath_devices)
    lab.discard()
    name = Path(PATHS[N][0]).name
    tools = unpacked_packages("multipath-tools", "liburcu8", "udev")
    shell(f"""
        cp -an {tools}/usr/* {tools}/{{bin,lib,sbin}} /usr
        dmsetup remove --noudevsync node5
        printf 'blacklist {{\\ndevnode "!^sd[fg]"\\n}}\\n' >/etc/multipath.conf
        printf 'defaults {{\\nfind_multipaths no\\n}}\\n' >>/etc/multipath.conf
        /lib/systemd/systemd-udevd --daemon &>/dev/null
        udevadm trigger --settle {" ".join(PATHS[N])}
        setsid -f multipathd -d &>/var/log/multipathd.log""")
    set_state("running", "active")
    shell(f"ln -sf /dev/$(ls /sys/block/{name}/holders) {N}")
    reserve(f"take 1 {N}")
    set_state("offline", "failed")
    assert writers([C, N]) == [N]
    # multipathd has removed M, so C preempts as kemari-reserve would.
    shell(f"""
        sg_persist --out --register-ignore --param-sark=0x4b4d000000000002 {C}
        sg_persist --out --preempt-abort --param-rk=0x4b4d000000000002 \\
            --param-sark=0x4b4d000000000001 --prout-type=5 {C}""")
    set_state("running", "active")
    assert_refused(f"renew 1 {N}", "reserved under generation 2")
    assert writing_paths() == [C]
