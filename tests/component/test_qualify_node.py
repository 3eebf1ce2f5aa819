# SPDX-License-Identifier: GPL-2.0-or-later
"""Steps of kemari-qualify that need no cluster."""

import pytest

from kmrtest import build

pytestmark = [pytest.mark.quick, pytest.mark.parallel]

VM = "kemari-qualify-12345678"


@pytest.fixture(autouse=True)
def module_path(monkeypatch):
    monkeypatch.syspath_prepend(build.TOP / "qualify")


def test_shared_directory_is_refused(tmp_path_factory):
    from kemari_qualify import Failure, node

    shared = tmp_path_factory.mktemp("images")
    first, second = (node.Steps(tmp_path_factory.mktemp(name), VM)
                     for name in ("first", "second"))
    first.create(shared, 1, "", "")
    with pytest.raises(Failure, match="--directory"):
        second.create(shared, 1, "", "")
    assert first.leftovers() == {"vms": [VM]}
    assert second.leftovers() == {"vms": []}


def test_removes_only_its_own_apparmor_profile(tmp_path, monkeypatch):
    from kemari_qualify import domain_uuid, node

    own = f"libvirt-{domain_uuid(VM)}"
    other = f"libvirt-{domain_uuid('kemari-qualify-12345679')}"
    for name in own, f"{own}.files", other:
        (tmp_path / name).touch()
    monkeypatch.setattr(node, "APPARMOR_PROFILES", tmp_path)
    node.Steps(tmp_path / "state", VM).remove()
    assert [path.name for path in tmp_path.iterdir()] == [other]
