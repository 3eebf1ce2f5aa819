# SPDX-License-Identifier: GPL-2.0-or-later
"""Compares a standby that has taken over with a QEMU that loaded only once.

That QEMU gets its state by an ordinary migration, so it shares no mistake of
the engine. Both save their state again, and it is compared field by field.
"""

import json
import re
import struct
from pathlib import Path

from kmrtest.engine import recording, trial
from kmrtest.engine.qtest import INCOMING, TIMEOUT_S, synchronize
from kmrtest.wait import wait_for

ARGUMENTS = "-rtc", "clock=vm"  # Each QEMU needs these, to stop its RTC.
SECTION_FOOTER = 0x7e
CPU_HOTPLUG_PORTS = 0xaf00, 0xcd8  # of pc and q35
# These fields may differ.
EXEMPT = re.compile("|".join([
    # kvmvapic makes its ROM writable for good, on a primary as well.
    r": \w+-0+[b-d]\wfff .*: pc\.r[ao]m",
    # Loading a checkpoint always sets these. A migration does after an error.
    r":migration_retry_",
    # KVM of Linux 6.1 never clears HWCR, not even for the guest.
    r":env\.msr_hwcr",
    # This clock stands still only in a QEMU that has run or loaded a guest.
    r"unused: kvmclock 0:clock$",
    # swtpm adds the time of day.
    r":state_blobs\.volatil\.buffer",
]))


def _migrate(machine, command, path):
    def has_ended():
        info = machine.command("query-migrate")
        assert info.get("status") != "failed", info
        return info.get("status") == "completed"

    machine.command("migrate-set-capabilities", capabilities=[
        {"capability": "x-kemari", "state": False}])
    machine.command(command, uri=f"file:{path}")
    wait_for(f"{command} of {machine.name}", has_ended, TIMEOUT_S, 0.05)


def _split(description, data, at, path, fields):
    """Adds the fields at data[at:] to `fields`, and returns their end."""
    for field in description["fields"]:
        name = f"{path}:{field['name']}{field.get('index', '')}"
        count = field.get("array_len", 1)
        if "struct" in field:
            for index in range(count):
                at = _split(field["struct"], data, at,
                            f"{name}{index if count > 1 else ''}", fields)
        else:
            fields[name] = data[at:at + count * field["size"]].hex()
            at += count * field["size"]
    for subsection in description.get("subsections", ()):
        name = subsection["vmsd_name"]  # Its header has six more bytes.
        at = _split(subsection, data, at + len(name) + 6, f"{path}:{name}",
                    fields)
    return at


def parse(data):
    """Returns {"SECTION INSTANCE:FIELD": hex digits} of a migration stream."""
    fields = {}
    # A migration ends with a description of its sections.
    end = data.rindex(b'{"configuration"')
    for section in json.loads(data[end:])["devices"]:
        name, instance = section["name"], section["instance_id"]
        header = struct.pack(f">{len(name) + 1}pI", name.encode(), instance)
        at = data.rindex(header, 0, end) + len(header) + 4
        at = _split(section, data, at, f"{name} {instance}", fields)
        assert data[at] == SECTION_FOOTER, f"cannot parse the section {name}"
    return fields


def _final_state(qemu, machine):
    """Ends a paused QEMU. Returns {"SECTION INSTANCE:FIELD": value}."""
    # No field has the memory map, which devices derive from their registers.
    fields = {region: "mapped"
              for view in machine.hmp("info mtree -f").split("FlatView")
              if re.search('AS "(memory|I/O)"', view)
              for region in re.findall(r"\w{16}-\w{16} .*\S", view)}
    path = Path(qemu.path("final"))
    _migrate(machine, "migrate", path)
    machine.kill()
    data = path.read_bytes()
    path.unlink()
    return fields | parse(data)


def _take_over(qemu, standby):
    standby.command("x-kemari-takeover", instance=standby.instance,
                    generation=2)
    event = standby.wait_state("none", "failed", timeout=TIMEOUT_S)
    assert event["state"] == "none", event["reason"]
    return _final_state(qemu, standby)


def _move(qemu, primary, start):
    """Returns the stream, and the states after a takeover and a migration."""
    recorder, standby = recording.Recorder(), start(*INCOMING)
    synchronize(qemu, primary, standby, connect=recorder.connect,
                trial_ms=trial.TRIAL_MS, interval_ms=5 * trial.TRIAL_MS)
    trial.wait_trials(standby, 1)
    taken_over = _take_over(qemu, standby)
    primary.wait_state("holding", timeout=TIMEOUT_S)
    primary.command("x-kemari-release", instance=primary.instance, generation=2)
    primary.wait_state("none", timeout=TIMEOUT_S)
    path = Path(qemu.path("migration"))
    _migrate(primary, "migrate", path)
    stream = recorder.finish()
    fresh = start(*INCOMING)
    _migrate(fresh, "migrate-incoming", path)
    path.unlink()
    return stream, taken_over, _final_state(qemu, fresh)


def _differences(case, found, wanted):
    for name in sorted(found.keys() | wanted.keys()):
        ours, theirs = (each.get(name, "absent") for each in (found, wanted))
        if ours != theirs and not EXEMPT.search(f"{case}: {name}"):
            at = next(at for at in range(0, len(ours) + 32, 32)
                      if ours[at:at + 32] != theirs[at:at + 32])
            yield (f"{case}: {name}+{at // 2} is {ours[at:at + 32]}, "
                   f"not {theirs[at:at + 32]}")


def assert_trials_leave_nothing(qemu, used, start):
    """Ends `used`, a paused QEMU whose guest has used the devices.

    start(*arguments) starts another QEMU with these devices. One that has never
    run has the fewest optional fields. So its checkpoint overwrites the least
    of what a trial load of `used` may have left.

    Returns the number of fields.
    """
    used_stream, used_found, used_wanted = _move(qemu, used, start)
    unused = start("-S")
    if any("/cpuhp:" in name for name in used_wanted):
        # No guest can return to the legacy interface for CPU hotplug.
        for port in CPU_HOTPLUG_PORTS:
            unused.hmp(f"o /b {port} 0")
    new_stream, new_found, new_wanted = _move(qemu, unused, start)
    standby = start(*INCOMING)
    recording.replay(recording.append_checkpoint(
        used_stream, recording.first_device_state(new_stream)), standby)
    differences = [
        *_differences("used", used_found, used_wanted),
        *_differences("unused", new_found, new_wanted),
        *_differences("used, then unused", _take_over(qemu, standby),
                      new_wanted)]
    assert not differences, "\n".join(differences)
    return len(used_wanted)
