# SPDX-License-Identifier: GPL-2.0-or-later
"""Selects tests by tier or by name, and sizes the random ones."""

import difflib
import functools
import re

import pytest

# Each tier includes those before it. The campaigns are apart from all.
TIERS = ("quick", "ci", "gate", "full")
CAMPAIGN = "campaign"
LISTS = {"gate": "gate.list", CAMPAIGN: "campaigns.list"}
MARKED_TIERS = TIERS[:2]
UNPRIVILEGED = ("check/", "component/")


def pytest_addoption(parser):
    group = parser.getgroup("kemari")
    group.addoption("--tier", choices=(*TIERS, CAMPAIGN),
                    help="run this tier and the shorter ones, or only the "
                    "campaigns (default: all tests)")
    group.addoption("--only", action="append", default=[], metavar="NAME",
                    help="run this test, file or directory")
    group.addoption("--unprivileged", action="store_true",
                    help="run only the tests that need no root")
    group.addoption("--runs", type=int, metavar="N",
                    help="runs, faults or steps of each random test")
    group.addoption("--seed", type=int, default=1, metavar="N",
                    help="first seed of the random tests (default: 1)")
    group.addoption("--repeat", type=int, metavar="N",
                    help="run each test N times, to hunt a rare failure")


@functools.cache
def listed_names(path):
    """Returns the names in a file such as gate.list."""
    lines = path.read_text().splitlines()
    return {line for line in lines if line and not line.startswith("#")}


def is_listed(item, file):
    return bool(listed_names(item.config.rootpath / file) & names_of(item))


def tier_of(item):
    for tier in MARKED_TIERS:
        if item.get_closest_marker(tier):
            return tier
    for tier, file in LISTS.items():
        if is_listed(item, file):
            return tier
    return "full"


def included_in(tier):
    """Returns the tiers whose tests run with the option --tier=`tier`."""
    if tier in TIERS:
        return TIERS[:TIERS.index(tier) + 1]
    return (tier,) if tier else (*TIERS, CAMPAIGN)


def needs_root(item):
    return (not item.nodeid.startswith(UNPRIVILEGED)
            or is_listed(item, "root.list"))


def normalize(name):
    """Drops what may be left out of a name: tests/, test_ and .py."""
    parts = name.removeprefix("tests/").replace("::", "/").strip("/")
    return "/".join(part.removeprefix("test_").removesuffix(".py")
                    for part in parts.replace("-", "_").split("/"))


def names_of(item):
    """Returns each run of consecutive parts of directory/file/function."""
    names = set()
    nodeids = [item.nodeid, item.nodeid.partition("[")[0]]
    if item.config.option.repeat:  # The repetition is the first parameter.
        nodeids.append(re.sub(r"\[\d+-", "[", item.nodeid, count=1))
    for nodeid in nodeids:
        parts = normalize(nodeid).split("/")
        names.update("/".join(parts[first:last + 1])
                     for last in range(len(parts))
                     for first in range(last + 1))
    return names


def check_known(name, known):
    wanted = normalize(name)
    if wanted in known:
        return
    alike = sorted(each for each in known
                   if each.count("/") == wanted.count("/")
                   and ("[" in each) == ("[" in wanted))
    near = difflib.get_close_matches(wanted, alike, n=5)
    near += [each for each in alike if wanted in each and each not in near]
    hint = f" Did you mean: {', '.join(near[:8])}?" if near else ""
    raise pytest.UsageError(f"no test is named {name}.{hint} "
                            "`./quickstart test --list` shows all.")


def keep(config, items, is_wanted):
    """Deselects the items for which `is_wanted` is false."""
    config.hook.pytest_deselected(
        items=[item for item in items if not is_wanted(item)])
    items[:] = filter(is_wanted, items)


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config, items):
    known = set().union(*map(names_of, items))
    if config.option.tier in LISTS:
        # A renamed test must not drop out of its list.
        for file in LISTS.values():
            for name in listed_names(config.rootpath / file):
                check_known(name, known)
    if config.option.only:
        for name in config.option.only:
            check_known(name, known)
        wanted = set(map(normalize, config.option.only))
        keep(config, items, lambda item: wanted & names_of(item))
    tiers = included_in(config.option.tier)
    keep(config, items, lambda item: tier_of(item) in tiers)
    if config.option.only and not items:
        raise pytest.UsageError(
            f"the {config.option.tier} tier has none of these tests. "
            "Without a tier, a name selects the tests of all tiers.")
    if config.option.unprivileged:
        keep(config, items, lambda item: not needs_root(item))
        if not items:
            raise pytest.UsageError("these tests must be run as root")
    if config.option.runs:
        # A test's timeout is sized for its default count.
        for item in items:
            if "runs" in item.fixturenames:
                item.add_marker(pytest.mark.timeout(0), append=False)


def pytest_generate_tests(metafunc):
    """Makes one test per repetition, and per seed of the `seeds` marker.

    Its name has its number, so that it is the same with other seeds.
    """
    if count := metafunc.config.option.repeat:
        metafunc.fixturenames.append("_repetition")
        metafunc.parametrize("_repetition", range(count))
    marker = metafunc.definition.get_closest_marker("seeds")
    if not marker:
        return
    option = metafunc.config.option
    metafunc.parametrize("seed", [
        pytest.param(option.seed + index, id=str(index + 1), marks=[
            getattr(pytest.mark, tier) for tier in MARKED_TIERS
            if index < marker.kwargs.get(tier, 0)])
        for index in range(option.runs or max(marker.kwargs.values()))])


@pytest.fixture
def seed(pytestconfig):
    """The seed of a random test."""
    return pytestconfig.option.seed


@pytest.fixture
def runs(pytestconfig):
    """The value of --runs, or None. A test uses `runs or ITS_DEFAULT`."""
    return pytestconfig.option.runs
