# SPDX-License-Identifier: GPL-2.0-or-later
"""Fixtures for tests on a cluster."""

import pytest

from kmrtest.lab import cluster, evidence, inspection, pacemaker
from kmrtest.lab.protected import ProtectedVM
from kmrtest.wait import Timeout, wait_for

SETTLE_S = 10  # A node that is booting is back sooner than a new lab.


class Lab:
    """Keeps a cluster up for as long as the tests of a file can share it."""

    def __init__(self):
        self._key = None
        self._done = {}
        self._intended = set()  # the defects that belong to the setup

    def acquire(self, options, vm_options):
        if self._key != (options, vm_options) or not self._is_clean():
            self.close()
            cluster.up(options)
            self._key = options, vm_options
            self._intended = inspection.defects()

    def _is_clean(self):
        def left():
            return inspection.defects() - self._intended

        try:
            wait_for("a clean lab", lambda: not left(), SETTLE_S, 0.5)
        except Timeout:
            print("lab: replaced, because of:", "; ".join(sorted(left())))
            return False
        return True

    def once(self, setup, *arguments):
        """Calls setup(*arguments) once per cluster, and returns its result."""
        if (setup, arguments) not in self._done:
            self._done[setup, arguments] = setup(*arguments)
            self._intended |= inspection.defects()
        return self._done[setup, arguments]

    def discard(self):
        """Gives the next test a new cluster."""
        self._key = None

    def close(self):
        self.discard()
        self._done.clear()
        cluster.down()


def options_of(item):
    """Merges the `lab` markers of a test and of its file."""
    options = {}
    for marker in reversed(list(item.iter_markers("lab"))):
        options.update(marker.kwargs)
        assert options.pop("why", None), \
            "a test that changes the default cluster must say why"
    return cluster.Options(**options)


def vm_options_of(item):
    """Returns the kind of disks, and whether the resource has `config=`."""
    disks = item.get_closest_marker("disks")
    return (disks.args[0] if disks else "replicated",
            bool(item.get_closest_marker("config_file")))


def create_vm(vm_class, kind, config_file):
    return vm_class(kind, config_file=config_file)


@pytest.fixture(scope="module")
def _lab():
    cluster.check_free()
    lab = Lab()
    yield lab
    lab.close()


@pytest.fixture
def lab(request, _lab, on_failure):
    """A quorate cluster: node1 to node3, with fencing and without a VM.

    With the `reuse_lab` marker, a test gets the cluster as the test before it
    left it, if that one has passed, has the same markers, and has left no
    defect that inspection.py finds.
    """
    def keep_evidence(logs):
        _lab.discard()
        evidence.save(logs)
        return evidence.summary()

    on_failure(keep_evidence)
    reuse = request.node.get_closest_marker("reuse_lab")
    if not reuse:
        _lab.discard()
    _lab.acquire(options_of(request.node), vm_options_of(request.node))
    yield _lab
    if not reuse:
        _lab.close()


@pytest.fixture
def vm_class():
    """A file overrides this fixture if its VM is set up differently."""
    return ProtectedVM


@pytest.fixture
def vm(request, lab, vm_class, final_check, record_property):
    """A ProtectedVM named vm0, under a client.

    It has replicated disks and a definition in the cluster, unless the markers
    `disks` and `config_file` say otherwise.

    The test fails if the client loses anything or the guest runs twice. A test
    that ends the guest calls vm.verify() before it does so.
    """
    vm = lab.once(create_vm, vm_class, *vm_options_of(request.node))
    vm.start_client()
    final_check(
        lambda: vm.client and record_property("blackout_ms", vm.verify()))
    return vm


@pytest.fixture
def pinned(vm, final_check):
    """Keeps each new standby off vm.third, which still votes."""
    resource = f"{vm.name}-clone"
    pacemaker.ban(resource, vm.third)
    pacemaker.settle()
    final_check(lambda: pacemaker.clear(resource))
