# SPDX-License-Identifier: GPL-2.0-or-later
"""Makes a host's Python cache the code that it compiles from ZIP archives.

Ansible sends its library in a new archive for each task. Compiling that is most
of a task's time.
"""

import marshal
import os
import zipimport
import zlib

compile_source = zipimport._compile_source


def compile_once(path, source):
    cache = f"/run/zipimport-{os.path.basename(path)}-{zlib.crc32(source)}"
    if not os.path.exists(cache):
        with open(f"{cache}.new", "wb") as file:
            marshal.dump(compile_source(path, source), file)
        os.rename(file.name, cache)
    with open(cache, "rb") as file:
        return marshal.loads(file.read())


zipimport._compile_source = compile_once
