# SPDX-License-Identifier: GPL-2.0-or-later
"""Emulates the hosts, their BMCs, their switch and a storage server."""

import json
import os
import shutil
import signal
import subprocess
from pathlib import Path

from kmrtest import build
from kmrtest.hosts import container, ssh
from kmrtest.lab import base, cluster, net, power, vm
from kmrtest.lab.base import DATA, LOGS, RECORDS, RUN, LabError
from kmrtest.wait import wait_for

HOSTS = ("node1", "node2", "node3")
BOOT_TIMEOUT = 1500
SLOW_CLOCK = DATA + "/slow-clock.so"
STEPS = Path(DATA, "steps.json")  # See state.once().
SLOWDOWN = int(os.environ.get("KEMARI_HOST_SLOWDOWN", 4))
# This model has SVM for the guest, and lacks what TCG emulates slowly:
# five-level paging, SMAP and "fast" string instructions.
CPU = "EPYC,+svm,+npt,-smap,check=off"
# No test needs these units, and they take CPU time.
MASKED_UNITS = (
    "apt-daily.timer", "apt-daily-upgrade.timer", "cron.service",
    "dpkg-db-backup.timer", "e2scrub_all.timer", "e2scrub_reap.service",
    "fstrim.timer", "getty.target", "logd.service", "man-db.timer",
    "networking.service", "user@0.service")
KERNEL_ARGUMENTS = (
    "root=/dev/vda rw console=ttyS0 quiet",
    # These defaults are expensive under emulation.
    "mitigations=off norandmaps init_on_alloc=0 nowatchdog cryptomgr.notests",
    "tsc=reliable no_timer_check kvm.halt_poll_ns=0")
SYSTEMD_ARGUMENTS = (
    "systemd.default_timeout_start_sec=600",
    # Debian 13's pcsd would start ten workers, which takes minutes.
    "systemd.setenv=PCSD_WORKER_COUNT=1",
    *(f"systemd.mask={unit}" for unit in MASKED_UNITS))

BMC_LAN = """name "{host}"
set_working_mc 0x20
startlan 1
  addr {address} 623
  priv_limit admin
  allowed_auths_user md5
  allowed_auths_operator md5
  allowed_auths_admin md5
  guid 6b656d6172690000000000000000000{number}
endlan
chassis_control "{program} bmc {host}"
user 2 true "admin" "SECRET" admin 10 md5
"""
BMC_BOARD = """mc_setbmc 0x20
mc_add 0x20 0 no-device-sdrs 0x23 9 8 0x9f 0x1291 0xf02
sel_enable 0x20 100 0x0a
mc_enable 0x20
"""


def in_switch(*words):
    return [*net.namespace("switch"), *words]


def are_containers():
    return base.settings()["containers"]


def bmc_address(host):
    return base.address("storage", 20 + base.number_of(host))


def start_switch():
    net.start_empty(["switch"])
    lines = ["link set lo up",
             "link add lan type bridge stp_state 0 forward_delay 0 "
             "mcast_snooping 0"]
    for address in (base.address("storage", 1), base.address("storage", 100),
                    *map(bmc_address, base.nodes())):
        lines.append(f"address add {address}/24 dev lan")
    net.ip_batch("switch", lines + ["link set lan up"])


def systemd_arguments(host):
    return [*SYSTEMD_ARGUMENTS, f"systemd.hostname={host}",
            f"systemd.machine_id={0x6b656d617269 + base.number_of(host):032x}"]


def qemu_command(host):
    settings = base.settings()
    number = base.number_of(host)
    return [
        "env", f"LD_PRELOAD={SLOW_CLOCK}",
        settings["emulator"], "-name", host, "-no-user-config", "-nodefaults",
        "-display", "none", "-machine", "q35", "-m", "6144", "-rtc", "clock=vm",
        # With two vCPUs, TCG breaks KVM.
        # See lost_paging in docs/develop/qemu-bugs.md.
        "-cpu", CPU, "-smp", "1", "-accel", "tcg,tb-size=1024",
        "-uuid", f"6b656d61-7269-4000-8000-00000000000{number}",
        "-kernel", settings["image"] + "/vmlinuz",
        "-initrd", settings["image"] + "/initrd",
        "-append", " ".join([*KERNEL_ARGUMENTS, *systemd_arguments(host)]),
        "-chardev", f"file,id=console,path={LOGS}/{host}-console.log,append=on",
        "-serial", "chardev:console",
        # What the host has flushed survives a power cut in our page cache.
        "-drive", f"file={DATA}/{host}.qcow2,if=none,id=disk,cache=unsafe",
        "-device", "virtio-blk-pci,drive=disk",
        "-netdev", f"tap,id=nic,ifname={host},script=no,downscript=no",
        "-device", f"virtio-net-pci,netdev=nic,romfile=,mac={vm.mac(3, host)}",
        "-device", "virtio-rng-pci",
        # A test tries to pass this device through to a guest.
        "-device", "qemu-xhci", "-device", "usb-tablet"]


def is_on(host):
    return base.pid_of(host) is not None


def power_on(host):
    with base.node_lock(host):
        if is_on(host):
            return
        if are_containers():
            container.start(host, systemd_arguments(host))
        else:
            base.start(host, in_switch(*qemu_command(host)))


def power_off(host):
    """Cuts a host's power. Its BMC keeps running."""
    with base.node_lock(host):
        container.kill(host)
        if not base.end(host):
            raise LabError(f"cannot kill {host}")
    ssh.disconnect(host)


def start_bmc(host):
    directory = Path(DATA, f"{host}-bmc")
    directory.mkdir(exist_ok=True)
    (directory / "lan.conf").write_text(BMC_LAN.format(
        host=host, number=base.number_of(host), address=bmc_address(host),
        program=build.TESTS / "system/hosts"))
    (directory / "board").write_text(BMC_BOARD)
    base.start(f"{host}-bmc", in_switch(
        "ipmi_sim", "-c", directory / "lan.conf", "-f", directory / "board",
        "-s", directory, "-n"), env={"KEMARI_LAB": "", **os.environ})


def chassis_control(host, words):
    """Serves a call of ipmi_sim: "get NAME..." or "set NAME VALUE..."."""
    action, *words = words
    if action == "get":
        if "power" in words:
            print(f"power:{is_on(host):d}")
        return
    for name, value in zip(words[::2], words[1::2]):
        if name == "reset" or (name, value) == ("power", "0"):
            power_off(host)
        if name == "reset" or (name, value) == ("power", "1"):
            power_on(host)


def unplug(host):
    """Cuts the power of a host and its BMC, so that fencing fails."""
    base.end(f"{host}-bmc")
    power_off(host)


def plug(host):
    """Restores the power of a host and its BMC."""
    power_on(host)
    if not base.pid_of(f"{host}-bmc"):
        start_bmc(host)


def wait_for_boot(host):
    wait_for(f"{host} to boot",
             lambda: ssh.query(host, "systemctl is-system-running --wait")
             in ("running", "degraded"), BOOT_TIMEOUT, 5)


def save(name):
    """Keeps the hosts' disks for up(), as after a power cut of all hosts."""
    directory = Path(base.settings()["image"], "saved")
    if (directory / name).exists():
        return
    shutil.rmtree(directory, ignore_errors=True)
    (directory / "new").mkdir(parents=True)
    ssh.on_each(HOSTS, ssh.run, "sync")
    for host in HOSTS:
        os.kill(base.pid_of(host), signal.SIGSTOP)
    try:
        for host in HOSTS:
            shutil.copy(f"{DATA}/{host}.qcow2", directory / "new")
    finally:
        for host in HOSTS:
            os.kill(base.pid_of(host), signal.SIGCONT)
    shutil.copy(STEPS, directory / "new")
    (directory / "new").rename(directory / name)


def prepare_emulation(image, saved):
    base.run(["cc", "-D_GNU_SOURCE", "-O2", "-shared", "-fPIC",
              f"-DFACTOR={SLOWDOWN}", "-o",
              SLOW_CLOCK, Path(__file__).with_name("slow-clock.c")])
    for host in HOSTS:
        net.ip_batch("switch", [f"tuntap add dev {host} mode tap",
                                f"link set {host} master lan up"])
        base.run(["qemu-img", "create", "-q", "-f", "qcow2", "-F", "raw",
                  "-b", image + "/disk", f"{DATA}/{host}.qcow2"])
    if saved and Path(image, "saved", saved).exists():
        shutil.copytree(Path(image, "saved", saved), DATA, dirs_exist_ok=True)


def up(release, packages, saved=None, containers=0):
    """Boots three emulated hosts or `containers`, with packages in /root."""
    cluster.check_free()
    image = subprocess.check_output(
        [build.TESTS / "system/build-host-image", release, *packages],
        text=True).strip()
    down()
    for path in (base.PIDS, LOGS, RECORDS, DATA + "/disks"):
        os.makedirs(path)
    # Our QEMU runs a host twice as fast as Debian 12's does.
    Path(RUN, "settings.json").write_text(json.dumps(
        {"nodes": containers or len(HOSTS), "containers": bool(containers),
         "release": release, "image": image,
         "emulator": str(build.emulator())}))
    cluster.install_programs()
    start_switch()
    # nbdkit exits with its parent, so it gets a shell as a parent that stays.
    base.start("nbdkit", in_switch(
        "sh", "-c", '"$@" & trap "kill -9 $!" TERM; wait', "sh",
        *power.storage_server()))
    if not containers:
        prepare_emulation(image, saved)
    for host in base.nodes():
        plug(host)
    for host in base.nodes():
        wait_for_boot(host)
        ssh.run(host, "rm -f *.deb")
    ssh.on_each(base.nodes(), ssh.copy, packages, "/root")


def down():
    """Stops all processes, and removes all files."""
    for host in (f"node{n + 1}" for n in range(base.MAX_NODES)):
        base.end(f"{host}-bmc")  # It could power its host on again.
        container.kill(host)
        ssh.disconnect(host)
    base.end("nbdkit", sig=signal.SIGTERM)
    if stuck := [name for name in base.remembered() if not base.end(name)]:
        raise LabError(f"cannot kill {' '.join(stuck)}")
    for path in (DATA, RUN):
        shutil.rmtree(path, ignore_errors=True)
