# SPDX-License-Identifier: GPL-2.0-or-later
"""What causes a checkpoint, and device states that a real guest rarely hits."""

import struct
import time

import pytest

from kmrtest.engine.qtest import (FIRMWARE, INCOMING, PORT_QUEUE, QTEST,
                                  TIMEOUT_S, AhciCdrom, SerialPort, poll,
                                  submit, synchronize)

pytestmark = pytest.mark.parallel

ONE_BYTE = (16 << 20, 1, 0, 0)  # a virtio descriptor


@pytest.mark.quick
def test_serial_output_is_held_after_device_reset(qemu):
    """The reset drops held output. That must not release later output."""
    port = SerialPort(qemu)
    primary, standby = port.machine, SerialPort(qemu, *INCOMING).machine
    port.connect()
    synchronize(qemu, primary, standby)
    submit(port.bus, PORT_QUEUE, ONE_BYTE)
    primary.wait_committed()
    submit(port.bus, PORT_QUEUE)
    primary.command("x-kemari-confirm", instance=primary.instance, generation=2)
    primary.wait_committed()
    standby.kill()
    primary.wait_state("holding")
    submit(port.bus, PORT_QUEUE, ONE_BYTE)
    assert not port.has_output(0.5), "output left without a checkpoint"
    primary.command("x-kemari-release", instance=primary.instance, generation=3)
    assert port.has_output(10), "the release did not send the held output"


@pytest.mark.quick
def test_output_waits_for_min_interval(qemu):
    interval_ms, count = 100, 10
    port = SerialPort(qemu)
    primary, standby = port.machine, SerialPort(qemu, *INCOMING).machine
    port.connect()
    synchronize(qemu, primary, standby, min_interval_ms=interval_ms)
    primary.command("x-kemari-confirm", instance=primary.instance, generation=2)
    began = time.monotonic()
    for _ in range(count):
        submit(port.bus, PORT_QUEUE, ONE_BYTE)
        assert port.take_output(TIMEOUT_S), "the output is never released"
    # A slow machine only takes longer. The first checkpoint may have begun.
    assert (time.monotonic() - began) * 1000 >= (count - 2) * interval_ms


@pytest.mark.ci
def test_interval_may_exceed_the_timeouts(qemu):
    primary, standby = qemu.start(*QTEST), qemu.start(*QTEST, *INCOMING)
    synchronize(qemu, primary, standby, interval_ms=10000, timeout_ms=3000,
                busy_timeout_ms=0)
    primary.wait_checkpoints(1)
    before = primary.checkpoints_for("run-state")
    last = primary.kemari()["checkpoint"]
    primary.command("system_reset")
    poll("the next checkpoint", lambda: primary.kemari()["checkpoint"] > last)
    assert primary.checkpoints_for("run-state") > before, \
        "the reset waited for the interval"
    standby.kill()
    primary.wait_state("holding", timeout=5)  # The interval is not over yet.


@pytest.mark.quick
def test_ahci_does_not_repeat_a_failed_command(qemu):
    primary, standby = AhciCdrom(qemu), AhciCdrom(qemu, *INCOMING)
    primary.prepare_read(1 << 30)  # This is beyond the end of the CD.
    primary.issue()
    primary.clear_fis()
    before = primary.result_pages()
    synchronize(qemu, primary.machine, standby.machine)
    assert standby.result_pages() == before, "the trial load repeated it"
    primary.machine.kill()
    standby.machine.command("x-kemari-takeover", generation=2,
                            instance=standby.machine.instance)
    standby.machine.wait_state("none")
    assert standby.result_pages() == before, "the takeover repeated it"


def test_cd_read_survives_two_takeovers_without_running(qemu):
    first = AhciCdrom(qemu, latency_ms=TIMEOUT_S * 1000)
    second, third = AhciCdrom(qemu, *INCOMING), AhciCdrom(qemu, *INCOMING)
    first.machine.command("stop")
    first.prepare_read(0)
    first.issue()
    for generation, old, new in (1, first, second), (3, second, third):
        old.machine.clear_events()
        synchronize(qemu, old.machine, new.machine, generation=generation)
        old.machine.kill()
        new.machine.command("x-kemari-takeover", generation=generation + 1,
                            instance=new.machine.instance)
        new.machine.wait_state("none")
    third.machine.command("cont")
    poll("the read to complete", lambda: third.bytes_read() == third.BYTES)


@pytest.mark.ci
def test_large_dma_causes_a_checkpoint_of_an_idle_guest(qemu):
    bus = qemu.bus()
    arguments = ("-M", "pc", "-accel", "tcg", "-m", "64", *FIRMWARE)
    primary = qemu.start(*arguments, *bus.arguments[len(QTEST):])
    synchronize(qemu, primary, qemu.start(*arguments, *INCOMING))
    # The engine also polls once a second, but can't hit three times in a row.
    hits = 0
    for byte in range(100):
        primary.wait_checkpoints(2)
        before = primary.checkpoints_for("memory")
        # This is over an eighth of staging, and changes every word.
        bus("memset", 32 << 20, 17 << 20, byte)
        primary.wait_checkpoints(1)
        hits = hits + 1 if primary.checkpoints_for("memory") > before else 0
        if hits == 3:
            return
    pytest.fail("only the interval caused checkpoints")


@pytest.mark.quick
def test_unchanged_framebuffer_is_not_sent_again(qemu, record_property):
    address, size = 0xe0000000, 1024 * 768 * 4
    bus = qemu.bus()
    vga = "-device", "VGA,addr=5,romfile="
    primary = qemu.start(*bus.arguments, *vga)
    bus.write_config(5, 0, {0x10: address, 0x04: 2})
    synchronize(qemu, primary, qemu.start(*QTEST, *vga, *INCOMING))

    def bytes_to_draw():
        before = primary.kemari()["bytes"]
        bus("memset", address, size, 0x55)
        primary.wait_committed()
        return primary.kemari()["bytes"] - before

    first, second = bytes_to_draw(), bytes_to_draw()
    record_property("bytes", [first, second])
    assert first > size, "checkpoints lack some of the dirty pages"
    assert second < size / 10, "unchanged pages were sent again"


def test_trial_load_reports_no_closed_port(qemu):
    control_queue, port_open = 3, 6  # see <linux/virtio_console.h>
    agent = "-device", "virtserialport,id=agent,nr=2"
    port = SerialPort(qemu, *agent)
    standby = SerialPort(qemu, *agent, *INCOMING).machine
    port.bus.write(ONE_BYTE[0], struct.pack("<IHH", 2, port_open, 1))
    submit(port.bus, control_queue, (ONE_BYTE[0], 8, 0, 0))
    synchronize(qemu, port.machine, standby)
    assert standby.kemari()["trial-us"]["count"]
    assert "VSERPORT_CHANGE" in port.machine.event_names
    assert "VSERPORT_CHANGE" not in standby.event_names
