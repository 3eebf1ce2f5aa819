# SPDX-License-Identifier: GPL-2.0-or-later
"""Kills a guest while OVMF writes its UEFI variables in SMM."""

import random
import re
import shutil
import struct
import subprocess
from pathlib import Path

import pytest

from kmrtest.engine import bare_metal, nested
from kmrtest.engine.chain import Chain
from kmrtest.engine.qtest import FIRMWARE

CODE = "/usr/share/OVMF/OVMF_CODE_4M.secboot.fd"
# These variables enforce Secure Boot with a key that Debian ships for tests.
TEMPLATE = "/usr/share/OVMF/OVMF_VARS_4M.snakeoil.fd"
KEY = "/usr/share/ovmf/PkKek-1-snakeoil"
MEMORY_MIB = 128
COUNTERS, MAGIC = 4 << 20, 0x4b4d5256
FLASH = (4 << 30) - (4 << 20)
SMRAM = 0x30000, MEMORY_MIB - 1 << 20  # the default SMBASE, and TSEG
BOOT_S = 1800
KILLS = 20


@pytest.fixture
def application(workdir):
    source = Path(__file__).with_name("uefi_variables.c")
    script = f"""
        gcc -c -O -mabi=ms -mno-red-zone -fpie -ffreestanding -fno-ident \
            -fno-stack-protector -fno-asynchronous-unwind-tables \
            -DCOUNTERS={COUNTERS} -DMAGIC={MAGIC} -o guest.o "$0"
        ld -m i386pep -s --subsystem 10 -e efi_main -o guest guest.o
        openssl pkey -in {KEY}.key -passin pass:snakeoil -out key
        sbsign --key key --cert {KEY}.pem guest"""
    subprocess.run(["sh", "-ec", script, source], cwd=workdir, check=True)
    return workdir / "guest.signed"


def newest_count(flash):
    """Returns the highest value that the guest has written to a variable."""
    values = re.findall(b"[dn]\0\0\0(....)" + struct.pack("<I", MAGIC), flash,
                        re.DOTALL)
    return max(int.from_bytes(value, "little") for value in values)


def kills(qemu, application, accel, rng):
    """Yields the guest after each kill. The caller makes the takeover."""
    nvram = Path(shutil.copy(TEMPLATE, qemu.directory))
    size = nvram.stat().st_size
    guest = Chain(
        qemu, "-M", "q35,smm=on,sata=off,i8042=off", "-accel", accel,
        "-smp", "2", "-m", str(MEMORY_MIB), *FIRMWARE, "-no-reboot",
        "-global", "driver=cfi.pflash01,property=secure,value=on",
        "-drive", f"if=pflash,format=raw,readonly=on,file={CODE}",
        "-drive", f"if=pflash,format=raw,file={nvram}", "-kernel", application)
    bare_metal.assert_iterates(guest.primary, 1, COUNTERS, BOOT_S)
    for _ in range(KILLS):
        guest.protect(interval_ms=300)
        guest.primary.wait_checkpoints(rng.randrange(8))
        written, _ = bare_metal.counters(guest.primary, COUNTERS)
        guest.primary.wait_committed()
        guest.kill()
        committed = newest_count(guest.standby.memory(size, FLASH))
        assert committed >= written, "a variable was lost"
        assert committed >= newest_count(nvram.read_bytes()), (
            "a variable was stored before its checkpoint")
        yield guest
        bare_metal.assert_iterates(guest.primary, 2, COUNTERS, 400)
        for address in SMRAM:
            assert guest.primary.memory(8, address) == b"\xff" * 8, (
                "SMRAM is no longer locked")
    guest.primary.command("stop")
    assert guest.primary.memory(size, FLASH) == nvram.read_bytes()


def test_smm_kills(qemu, application, seed):
    for guest in kills(qemu, application, "tcg", random.Random(seed)):
        guest.take_over()


@pytest.mark.nested_kvm
@pytest.mark.timeout(3600)
def test_smm_kills_under_kvm(qemu, application, seed, record_property):
    in_smm = []
    for guest in kills(qemu, application, "kvm", random.Random(seed)):
        # KVM_RUN loads the FPU. Before that, only a load can enter SMM.
        with nested.trace("kvm_smm_transition", until="kvm_fpu") as trace:
            guest.take_over()
            in_smm.append(trace().count("entering SMM"))
    record_property("vcpus_in_smm_at_takeovers", in_smm)
    assert 2 in in_smm
