# SPDX-License-Identifier: GPL-2.0-or-later
"""Plants ways around the gate in kemarictl, to see that the lint finds them."""

import os
import shutil

import pytest

from kmrtest import build
from kmrtest.component import cases, run

pytestmark = [pytest.mark.ci, pytest.mark.parallel]

POWER = "kemarictl/operate/power.c"


def check(tree, path, old, new, status):
    """Replaces the first `old` in a copy of the sources, and checks that."""
    __tracebackhide__ = True
    for name in "kemarictl", "daemon":
        shutil.copytree(build.TOP / "kemarid" / name, tree / "kemarid" / name,
                        ignore=shutil.ignore_patterns("*.o", ".deps"))
    file = tree / "kemarid" / path
    assert old in file.read_text()
    file.write_text(file.read_text().replace(old, new, 1))
    return run(build.TESTS / "lint/effects", status=status,
               env={**os.environ, "top_srcdir": str(tree)})


@cases("text, finding",
       cibadmin=('KMR_ARGV("cibadmin", "--erase")', "change the CIB"),
       crm_mon=('KMR_ARGV("crm_mon")', "change the CIB"),
       pcs=('KMR_ARGV("pcs", "resource", "disable")', "change the CIB"),
       scheduler=('KMR_ARGV("crm_simulate", "-L")', "run the scheduler"),
       virsh=('KMR_ARGV("virsh", "destroy")', "run virsh"),
       kemarid=("kmr_ipc_call(1, argv)", "talk to kemarid directly"),
       domain=("kmr_domxml_read_text(xml)", "parse a domain"),
       xml=("kmr_xml_parse(xml, 1)", "parse XML"),
       unlink=("unlink(disk->path)", "delete or replace a file"),
       command=(".exempt = true", "exempt a command"),
       step=("kmr_ctl_effect_exempt(true)", "exempt a step"),
       task=('KMR_CTL_TASK(wipe, A, B, .name = "wipe")',
             "wipe is a task without a gate"))
def test_new_way_is_found(workdir, text, finding):
    assert finding in check(workdir, POWER, "", f"{text};\n", status=1)


@cases("path, old, new, finding",
       function=("kemarictl/vm/task.c", "TRY(pass_gate(", "QUIETLY(pass_gate(",
                 "kmr_ctl_task_call_many() of vm/task.c does not pass"),
       request=("kemarictl/vm/client.c", '{ "reset",', '{ "other",',
                "reset is a request without a gate"),
       task=("kemarictl/define/storage_removal.c", ".destroys = true", "",
             "delete-storage is a task without a gate"),
       new_request=("daemon/client_request.c", "",
                    '{ "wipe", wipe, .args = 1 },',
                    "wipe is a request without a gate"),
       unused_entry=("kemarictl/helper/node_task.c", ".exempt = true", "",
                     "helper/node_task.c no longer needs its entry"))
def test_missing_gate_is_found(workdir, path, old, new, finding):
    assert finding in check(workdir, path, old, new, status=1)


def test_comment_may_name_a_tool(workdir):
    check(workdir, POWER, "", '/* unlink(), "cibadmin", */\n', status=0)
