# SPDX-License-Identifier: GPL-2.0-or-later
"""Locates the sources, and what ./quickstart has built from them."""

import contextlib
import errno
import functools
import hashlib
import inspect
import os
import subprocess
import tempfile
from pathlib import Path

TESTS = Path(__file__).resolve().parents[1]
TOP = TESTS.parent
CACHE = Path(os.environ.get("KEMARI_CACHE", "/var/cache/kemari"))
# ./quickstart runs the tests in a copy of the tree, which has no history.
REPOSITORY = os.environ.get("KEMARI_REPOSITORY", TOP)

RELEASES = {"0.1.0": "7dcdb7a43d815ac481b6337c36c528f4f01bb9cd",
            "0.2.0": "cdd6ce9bd5645b021962ab76d7b188b7c385ae4e",
            "0.3.0": "00dcda103b6de88ce55a9e7ac5ec1e9a87ac54a7"}
# The upgrade tests begin with this release, and the benchmarks compare with it.
RELEASE = "0.3.0"

# In a run of a prepared tier, this is the set of its calls; see prepared().
allowed_calls = None


def _from_environment(name):
    if not os.environ.get(name):
        raise RuntimeError(f"{name} is not set: use ./quickstart, or export "
                           "what `./quickstart build` prints")
    return Path(os.environ[name])


def directory():
    """Returns the directory in which make has run."""
    return _from_environment("KEMARI_BUILD")


def stage():
    """Returns the DESTDIR of `make install`."""
    return _from_environment("KEMARI_STAGE")


def emulator():
    """Returns the patched qemu-system-x86_64. qemu-img is beside it."""
    return _from_environment("KEMARI_QEMU")


def guest():
    """Returns the directory with the test guest's vmlinuz and initrd."""
    return _from_environment("KEMARI_GUEST")


def ccache_environment(name="ccache"):
    """Makes gcc use the cache `name`, in whichever directory it builds."""
    return {"PATH": f"/usr/lib/ccache:{os.environ['PATH']}",
            "CCACHE_DIR": str(CACHE / name), "CCACHE_NOHASHDIR": "1",
            "CCACHE_SLOPPINESS": "include_file_ctime,include_file_mtime"}


def digest(*directories):
    """Returns a cache key for the names and contents of all their files."""
    total = hashlib.sha256()
    for directory in directories:
        for path in sorted(directory.rglob("*")):
            if path.is_file() and "__pycache__" not in path.parts:
                total.update(bytes(path.relative_to(directory)))
                total.update(hashlib.sha256(path.read_bytes()).digest())
    return total.hexdigest()[:16]


@contextlib.contextmanager
def making(target):
    """Yields a path in an empty directory, and then renames it to `target`.

    If several tests or threads make a directory at once, the first one stays.
    """
    target.parent.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=target.parent) as work:
        new = Path(work, target.name)
        yield new
        try:
            new.rename(target)
        except OSError as error:
            if error.errno != errno.ENOTEMPTY:
                raise


def describe_call(function, *arguments):
    bound = inspect.signature(function).bind(*arguments)
    bound.apply_defaults()
    words = ", ".join(repr(str(each)) for each in bound.args)
    return f"{function.__module__}.{function.__name__}({words})"


def prepared(function):
    """Marks a function that downloads or builds something into the cache.

    A test of the quick or the ci tier may call it only as kmrtest.preparation
    has. The cache's content does not matter, so a warm cache hides no omission.
    """
    @functools.wraps(function)
    def checked(*arguments):
        call = describe_call(function, *arguments)
        if allowed_calls is not None and call not in allowed_calls:
            raise RuntimeError(f"{call} may download or build: add it to "
                               "NEEDS in tests/kmrtest/preparation.py")
        return function(*arguments)

    return checked


@prepared
def release_stage(release=RELEASE):
    """Returns the DESTDIR of one of the RELEASES, which is built once."""
    revision = RELEASES[release]
    path = CACHE / f"kemari-{revision}"
    if not path.is_dir():
        with making(path) as new:
            script = f"""
                git -c 'safe.directory=*' -C "$0" archive {revision} | tar x
                ./autogen.sh
                ./configure --prefix=/usr --sysconfdir=/etc --localstatedir=/var
                make -j{os.cpu_count()} install DESTDIR={new}"""
            subprocess.run(
                ["bash", "-o", "pipefail", "-ec", script, REPOSITORY],
                cwd=new.parent, check=True)
    return path


def unpack_engine(release, target):
    """Puts qemu-patches of one of the RELEASES into the directory `target`."""
    script = f"""git -c 'safe.directory=*' -C "$0" archive \\
        {RELEASES[release]} qemu-patches | tar x"""
    subprocess.run(["bash", "-o", "pipefail", "-ec", script, REPOSITORY],
                   cwd=target, check=True)


@prepared
@functools.cache
def release_emulator(release=RELEASE):
    """Returns the emulator of one of the RELEASES, which is built once."""
    with tempfile.TemporaryDirectory(dir=CACHE) as work:
        unpack_engine(release, work)
        return subprocess.check_output([f"{work}/qemu-patches/build"],
                                       text=True).split()[-1]


def shared_library(source, directory):
    """Compiles a C file for LD_PRELOAD, and returns the library's path."""
    path = f"{directory}/{source.stem}.so"
    subprocess.run([os.environ.get("CC", "gcc"), "-shared", "-fPIC", "-O2",
                    "-D_GNU_SOURCE", "-o", path, source], check=True)
    return path
