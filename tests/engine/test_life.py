# SPDX-License-Identifier: GPL-2.0-or-later
"""A guest's life, on each pair of the choices that a machine makes."""

import itertools

import pytest

from kmrtest.engine.choices import CHOICES, ChosenPair, Hosts, Machine
from kmrtest.engine.pair import BOOT_S
from kmrtest.wait import wait_for

pytestmark = [pytest.mark.parallel, pytest.mark.timeout(3600)]

MACHINES = (
    "ring kept large up fast bios spice",
    "ring numa small smp slow bios headless",
    "ring locked small up slow uefi spice",
    "ring huge large smp slow bios headless",
    "bitmap kept small smp fast bios headless",
    "bitmap numa large up fast uefi spice",
    "bitmap locked large up slow bios headless",
    "bitmap huge small up fast uefi spice",
    "tcg kept large smp slow uefi spice",
    "tcg numa small up slow uefi headless",
    "tcg locked small smp fast bios spice")
IN_CI = MACHINES[0], MACHINES[8]
# Huge pages need an L1 host, where a second level of TCG is too slow.
IMPOSSIBLE = {("tcg", "huge")}
BALLOON_BYTES = 32 << 20


@pytest.mark.ci
def test_machines_have_each_pair_of_choices():
    covered = set()
    for words in map(str.split, MACHINES):
        assert all(word in values for word, values in
                   zip(words, CHOICES.values(), strict=True))
        covered.update(itertools.combinations(words, 2))
    wanted = {pair for two in itertools.combinations(CHOICES.values(), 2)
              for pair in itertools.product(*two)}
    assert wanted - covered == IMPOSSIBLE


def parameter(words):
    marks = [pytest.mark.ci] if words in IN_CI else []
    if "tcg" not in words:
        marks.append(pytest.mark.nested_kvm)
    return pytest.param(words, id=words.replace(" ", "_"), marks=marks)


def reboot(pair):
    pair.verify()
    pair.primary.command("system_reset")
    pair.wait_reboot()
    pair.assert_protected()


def resize_balloon(pair, size):
    actual = (pair.config.memory_mib << 20) - size
    pair.primary.command("balloon", value=actual)
    wait_for("the balloon to reach its size",
             lambda: pair.primary.command("query-balloon")["actual"] == actual,
             BOOT_S, 0.5)
    pair.wait_replies()


@pytest.fixture
def hosts(workdir, on_failure, words):
    with Hosts(workdir, Machine.of(words)) as hosts:
        on_failure(lambda logs: "\n".join(
            machine.summary() for machine in hosts.machines))
        yield hosts


@pytest.mark.parametrize("words", map(parameter, MACHINES))
def test_life(hosts):
    pair = ChosenPair(hosts)
    pair.start_clients()
    pair.protect()
    pair.assert_choices_apply()
    reboot(pair)

    resize_balloon(pair, BALLOON_BYTES)
    pair.fail_over()
    resize_balloon(pair, BALLOON_BYTES // 2)

    pair.protect()
    reboot(pair)
    old = pair.hand_over()
    pair.take_over()
    old.kill()
    pair.verify()
