# SPDX-License-Identifier: GPL-2.0-or-later
"""No guest is down and no data is gone, unless the preview has said so.

Each seed is a cluster and ten commands; see kmrtest/guard/trial.py. --runs sets
the number of commands.
"""

from collections import Counter
from itertools import chain, islice

import pytest

from kmrtest.guard import trial
from kmrtest.guard.driver import Driver

pytestmark = [pytest.mark.ci, pytest.mark.parallel,
              pytest.mark.usefixtures("isolated")]
RUNS = 600


def results(driver, seed, runs):
    return islice(chain.from_iterable(trial.run(each, driver) for each in
                                      range(seed, seed + runs)), runs)


@pytest.mark.timeout(0)
def test_the_preview_names_all_harm(seed, runs, workdir):
    with Driver() as driver:
        found = list(results(driver, seed, runs or RUNS))
    tried = Counter(result.label for result in found)
    approved = Counter(result.label for result in found if result.approved)
    for label in sorted(tried):
        print(f"{label}: {approved[label]} of {tried[label]} were approved")
    violations = [result.violation for result in found if result.violation]
    (workdir / "violations.log").write_text("\n\n".join(violations))
    assert not violations, "\n".join(
        [*(each.partition("\n")[0] for each in violations), violations[0]])
    # A guard that refused everything would be safe, too.
    if len(found) >= RUNS:
        assert set(approved) == {*trial.REAL, *trial.DECLARED}


@pytest.mark.parametrize("cluster", [
    pytest.param(100080, id="stop_makes_room_for_a_waiting_guest"),
    pytest.param(100444, id="score_of_a_booted_guest_demotes_another")])
def test_scores_follow_each_transition(cluster):
    with Driver() as driver:
        assert not [result.violation for result in trial.run(cluster, driver)
                    if result.violation]


@pytest.mark.parametrize("rule, violation", [
    ("boot", "promises a boot"), ("bystanders", "does not name it"),
    ("data", "lost without consent"), ("move", "not fit"),
    ("nodes", "takes no part"), ("unique", "is a twin")])
def test_each_rule_is_needed(rule, violation):
    with Driver(without=rule) as driver:
        assert any(violation in result.violation
                   for result in results(driver, 1, RUNS))
