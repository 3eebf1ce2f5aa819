# SPDX-License-Identifier: GPL-2.0-or-later
"""Steps of kemari-qualify that need no cluster."""

import pytest

from kmrtest import build

VM = "kemari-qualify-12345678"


def test_shared_directory_is_refused(tmp_path_factory, monkeypatch):
    monkeypatch.syspath_prepend(build.TOP / "qualify")
    from kemari_qualify import Failure, node

    shared = tmp_path_factory.mktemp("images")
    first, second = (node.Steps(tmp_path_factory.mktemp(name), VM)
                     for name in ("first", "second"))
    first.create(shared, 1, "", "")
    with pytest.raises(Failure, match="--directory"):
        second.create(shared, 1, "", "")
    assert first.leftovers() == {"vms": [VM]}
    assert second.leftovers() == {"vms": []}
