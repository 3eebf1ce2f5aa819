# SPDX-License-Identifier: GPL-2.0-or-later
"""Plants faults in new files, to see that the checks in tests/lint fail."""

import os
import re
import shutil
import subprocess

import pytest

from kmrtest import build
from kmrtest.component import cases, run

pytestmark = [pytest.mark.ci, pytest.mark.parallel]

SETTINGS = (".clang-tidy", ".mypy.ini", "tests/.clang-tidy",
            "tests/lint/exempt.list", "cockpit/modules", "cockpit/package.json",
            "cockpit/package-lock.json", "cockpit/eslint.config.js",
            "cockpit/tsconfig.json", "cockpit/cockpit.d.ts")

USE_AFTER_FREE = """#include <glib.h>
int last(int *value)
{
    g_free(value);
    return *value;
}
"""
CLEANUP = """#include <glib.h>
#include <jansson.h>
json_t *count(unsigned size)
{
    g_autofree json_t **items = g_new0(json_t *, size + 1);
    json_auto_t *list = json_array();

    return items[0] ? NULL : json_incref(list);
}
"""
SAME_OPERANDS = "static inline int same(int a) { return a > 1 && a > 1; }\n"
UNTYPED = "def double(number):\n    return 2 * number\n"
TYPED = "def double(number: int) -> int:\n    return 2 * number\n"
LICENSE = "/* SPDX-License-Identifier: GPL-2.0-or-later */\n"
NO_BRACES = LICENSE + "void f(int a)\n{\n    if (a)\n        f(0);\n}\n"
PATCH = """Subject: [PATCH] migration: count

Signed-off-by: A Developer <developer@example.org>
---
diff --git a/migration/ram.c b/migration/ram.c
--- a/migration/ram.c
+++ b/migration/ram.c
@@ -1,1 +1,2 @@
 int first;
+int second=2;
"""
CONDITIONAL_HOOK = """import { useState } from "react";
/** @param {{shown: boolean}} props */
export function Count({ shown }) {
    return shown ? <p>{useState(0)[0]}</p> : null;
}
"""
WRONG_TYPE = 'export const rounded = Math.round("1.5");\n'
COMPONENT = """import { Button } from "@patternfly/react-core";
import { old } from "./format.js";
/** @param {{name: string}} props */
export function Open({ name }) {
    return <Button onClick={() => cockpit.jump(old(name))}>{name}</Button>;
}
"""


@pytest.fixture
def tree(workdir):
    """A source tree with nothing but the settings of the checks."""
    for name in SETTINGS:
        (workdir / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(build.TOP / name, workdir / name)
    return workdir


def check(tree, name, files, status):
    __tracebackhide__ = True
    for path, text in files.items():
        (tree / path).parent.mkdir(parents=True, exist_ok=True)
        (tree / path).write_text(text)
    flags = run("pkg-config", "--cflags", "glib-2.0", stderr=subprocess.DEVNULL)
    return run(build.TESTS / "lint" / name, status=status, env={
        **os.environ, "top_srcdir": str(tree), "CHECK_CPPFLAGS": flags})


@cases("name, path, text, finding",
       c=("tidy", "kemarid/new.c", USE_AFTER_FREE, "unix.Malloc"),
       header=("tidy", "kemarid/new.h", SAME_OPERANDS, "redundant-expression"),
       c_test=("tidy", "tests/new.c", SAME_OPERANDS, "redundant-expression"),
       untyped=("mypy", "qualify/new.py", UNTYPED, "no-untyped-def"),
       script=("mypy", "fence/new.in",
               f"#!/usr/bin/python3\n{TYPED}double('1')\n", "arg-type"),
       engine=("checkpatch", "qemu-patches/src/migration/new.c", NO_BRACES,
               "braces {} are necessary"),
       patch=("checkpatch", "qemu-patches/hooks/new.patch", PATCH,
              "spaces required around that '='"),
       eslint=("javascript", "cockpit/src/new.jsx", CONDITIONAL_HOOK,
               "rules-of-hooks"),
       tsc=("javascript", "cockpit/src/new.js", WRONG_TYPE, "TS2345"),
       js_test=("javascript", "tests/new.js", "missing();\n", "no-undef"))
def test_fault_is_found(tree, name, path, text, finding):
    assert finding in check(tree, name, {path: text}, status=1)


@cases("name, files",
       tidy=("tidy", {"kemarid/new.c": CLEANUP,
                      "kemarid/common/child.c": USE_AFTER_FREE}),
       mypy=("mypy", {"docs/new.py": f"import conf\n{TYPED}conf.double(1)\n",
                      "docs/conf.py": UNTYPED, "tests/new.py": UNTYPED,
                      "docs/made.py": UNTYPED, "docs/made.py.in": ""}),
       checkpatch=("checkpatch", {
           "qemu-patches/src/migration/new.c": f"{LICENSE}int first;\n",
           "qemu-patches/src/migration/kemari/base/state.c": NO_BRACES}),
       javascript=("javascript", {
           "cockpit/src/new.jsx": COMPONENT, "tests/new.js": WRONG_TYPE,
           "cockpit/src/format.js": "export const old = (a) => missing(a);\n"}))
def test_correct_and_exempt_files_pass(tree, name, files):
    check(tree, name, files, status=0)


def test_moved_file_stays_exempt(tree):
    exempt = tree / "tests/lint/exempt.list"
    unmoved = re.sub(r"(?m)^([^#\s]+) .*", r"\1", exempt.read_text())
    moved = {"docs/sphinx.py": UNTYPED, exempt: unmoved.replace(
        "docs/conf.py\n", "docs/conf.py docs/sphinx.py\n")}
    check(tree, "mypy", moved, status=0)
    check(tree, "exempt", {}, status=0)
    assert "docs/conf.py:1" in check(tree, "mypy", {"docs/conf.py": UNTYPED},
                                     status=1)


def test_new_file_cannot_be_made_exempt(tree):
    exempt = tree / "tests/lint/exempt.list"
    assert "never exempt" in check(
        tree, "exempt", {exempt: exempt.read_text() + "docs/new.py\n"}, 1)
