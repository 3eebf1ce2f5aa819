# SPDX-License-Identifier: GPL-2.0-or-later
"""Plants faults in the engine, to see that its layer check fails."""

import os
import shutil

import pytest

from kmrtest import build
from kmrtest.component import cases, run

pytestmark = [pytest.mark.ci, pytest.mark.parallel]

MIGRATION = "qemu-patches/src/migration"


def check(tree, path, text, status):
    """Appends `text` to `path` in a copy of the engine, and checks that."""
    __tracebackhide__ = True
    shutil.copytree(build.TOP / MIGRATION, tree / MIGRATION)
    with open(tree / MIGRATION / path, "a") as file:
        file.write(text)
    return run(build.TESTS / "lint/engine-includes", status=status,
               env={**os.environ, "top_srcdir": str(tree)})


@cases("path, text, finding",
       upward=("kemari/base/stats.c",
               '#include "migration/kemari/stream/wire.h"\n',
               "base/stats uses a higher layer: wire.h of stream/wire"),
       relative=("kemari/disk/flash.h", '#include "../ram/ram-digest.h"\n',
                 "disk/flash uses a higher layer: ram-digest.h"),
       cycle=("kemari/disk/disks.c", '#include "extents.h"\n',
              "cycle: disk/disks -> disk/extents -> disk/disks"),
       declared_call=("kemari/base/stats.c", "void kemari_open_stream();\n",
                      "cycle: base/state -> base/stats -> base/state"),
       declared_variable=("kemari/ram/ram-log.c",
                          "extern int kemari_primary;\n",
                          "kemari_primary of role/primary-state"),
       interface=("kemari.h", '#include "kemari/base/state.h"\n',
                  "kemari.h includes base/state"),
       no_layer=("kemari/new.c", "", "new is in none of the layers"))
def test_fault_is_found(workdir, path, text, finding):
    assert finding in check(workdir, path, text, status=1)


def test_comments_and_strings_may_name_a_higher_layer(workdir):
    check(workdir, "kemari/base/stats.c", status=0,
          text='/* kemari_primary_run() */ char *s = "kemari_primary";\n')
