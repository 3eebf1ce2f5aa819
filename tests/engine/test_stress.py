# SPDX-License-Identifier: GPL-2.0-or-later
"""stress-ng, stressapptest, fio and Linux's x86 selftests survive takeovers.

Each test uses one guest, because a boot costs as much as many takeovers.
"""

import contextlib
import gzip
import random
import re
from pathlib import Path

import pytest

from kmrtest.component import unpacked_packages
from kmrtest.engine import bare_metal, image, series, stress, stress_disk
from kmrtest.engine.chain import Chain

pytestmark = pytest.mark.timeout(3600)

# TCG emulates `rep movsb` byte by byte, and is slow with five-level paging.
TCG = "-accel", "tcg", "-cpu", "max,-erms,-fsrm,-la57"
KVM = "-accel", "kvm", "-cpu", "host"
QBOOT = "-bios", "qboot.rom"  # SeaBIOS probes the disk buses for a long time.
ATTEMPTS = 30  # A workload may overwrite lost data before it reads them.


@pytest.fixture
def boot(qemu, seed):
    with contextlib.ExitStack() as stack:
        yield lambda *arguments: stress.Guest(qemu, stack, random.Random(seed),
                                              *arguments)


@pytest.fixture
def survive(record_property):
    def run(name, workload, takeovers):
        guest = workload.guest
        guest.takeovers = guest.checkpoints = 0
        workload.survive(takeovers)
        workload.finish()
        record_property(name, f"{guest.takeovers} takeovers, "
                              f"{guest.checkpoints} checkpoints")

    return run


on_accelerators = pytest.mark.parametrize("arguments, takeovers", [
    pytest.param((*TCG, *QBOOT, "-smp", "2"), 6, id="tcg"),
    pytest.param((*KVM, *QBOOT), 4, id="kvm", marks=pytest.mark.nested_kvm(
        prepare=stress_disk.prepare))])


@on_accelerators
def test_workloads(boot, survive, arguments, takeovers):
    guest = boot(*arguments)
    survive("stress_ng", stress.StressNg(guest), takeovers)
    survive("stressapptest", stress.Stressapptest(guest), takeovers)
    survive("fio_shared", stress.Fio(guest), takeovers)
    guest.replicate_disks()
    survive("fio_replicated", stress.Fio(guest), takeovers)


@on_accelerators
def test_selftests(boot, survive, record_property, arguments, takeovers):
    """Their unprotected run needs a guest that has had no takeover."""
    selftests = stress.Selftests(boot(*arguments))
    record_property("selftests_passed", len(selftests.names))
    record_property("selftests_failed_unprotected", selftests.excluded)
    survive("selftests", selftests, takeovers - 1)  # finish() adds one.


def test_xen(boot, survive, qemu, workdir):
    """Xen has ring 0, the page tables and the timers. Linux is its PV guest."""
    [packed] = unpacked_packages(stress_disk.dependency(
        "xen-system-amd64", "xen-hypervisor-")).glob("boot/xen-*.gz")
    (workdir / "xen").write_bytes(gzip.decompress(packed.read_bytes()))
    guest = boot(
        "-accel", "tcg", "-m", "384", "-kernel", qemu.path("xen"), "-append",
        "console=none dom0_mem=256M bootscrub=0 spec-ctrl=no no-real-mode",
        "-initrd",
        f"{stress_disk.kernel()} {stress.KERNEL_ARGS.replace(',', ',,')},"
        + qemu.path("initrd"))
    assert guest.run("cat /sys/hypervisor/guest_type") == "PV"
    survive("stressapptest", stress.Stressapptest(guest), 5)


def test_sse_exception_flags(qemu):
    """The stressor fp-error finds a loss of these flags only by chance."""
    firmware = bare_metal.assemble(Path(__file__).with_name("sse.S"),
                                   qemu.path("firmware"), bare_metal.ROM,
                                   COUNTERS=bare_metal.COUNTERS)
    guest = Chain(qemu, "-accel", "tcg", "-m", "16", "-bios", firmware)
    bare_metal.wait_progress(guest.primary)
    guest.protect()
    guest.fail_over()
    registers = guest.primary.hmp("info registers")
    assert re.search(r"MXCSR=(\w+)", registers)[1] == "00001f81"


class TestDamage:
    """Shows that each workload can fail."""

    @pytest.fixture
    def emulator(self):
        return series.run_build("--patch",
                                series.DIRECTORY / "debug/omissions.patch")

    def test_is_noticed(self, boot, workdir, monkeypatch, record_property):
        def assert_noticed(name, workload, omit="", damage=lambda: None):
            workload.survive(1)  # This emulator does no harm by itself.
            (workdir / "omit").write_text(
                f"page {workload.data_page()}" if omit == "page" else omit)
            guest.takeovers = 0
            with pytest.raises(stress.VerificationError) as error:
                for _ in range(ATTEMPTS):
                    damage()
                    workload.survive(1)
            assert guest.takeovers, error.value
            record_property(name, f"{guest.takeovers} takeovers")
            print(f"{name}: {error.value}")
            (workdir / "omit").unlink()
            workload.stop()
            if guest.standby:
                guest.fail_over()

        def roll_disk_back():
            """Each block is still valid, but may be of an earlier pass."""
            guest.protect()
            guest.kill()
            image.run("qemu-img", "convert", "-n", old_disk, disk)
            guest.take_over()

        monkeypatch.setenv("KEMARI_OMIT", str(workdir / "omit"))
        guest = boot(*TCG, "-smp", "2")
        assert_noticed("stressapptest_page", stress.Stressapptest(guest),
                       "page")
        assert_noticed("stress_ng_page", stress.StressNg(
            guest, vm="--vm-bytes 8M --vm-keep --vm-method rand-sum"), "page")

        fio = stress.Fio(guest)
        fio.wait_pass()
        disk = f"nbd+unix://?socket={guest.shared_disks['sata']}"
        old_disk = str(workdir / "old-disk")
        image.run("qemu-img", "convert", disk, old_disk)
        assert_noticed("fio_writes", fio, damage=roll_disk_back)

        # A lost register can harm other processes, so these come last.
        assert_noticed("selftests_register",
                       stress.Selftests(guest, "test_vsyscall_64"), "tsc_aux")
        assert_noticed("stressapptest_register", stress.Stressapptest(guest),
                       "ymm0")
