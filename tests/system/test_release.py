# SPDX-License-Identifier: GPL-2.0-or-later
"""Makes a release, and installs it from its apt repository."""

import os
import re
import shutil
import tempfile
from pathlib import Path

import pytest

from kmrtest import build, debian
from kmrtest.component import run
from kmrtest.plugin import report

pytestmark = pytest.mark.parallel

KEY = "Kemari test"
KEYRING = "kemari-archive-keyring.gpg"


@pytest.fixture(autouse=True)
def signing_key():
    with debian.signing_key(KEY):
        yield


@pytest.fixture
def checkout(tmp_path):
    top = tmp_path / "checkout"
    shutil.copytree(build.TOP, top, ignore=shutil.ignore_patterns(".git"))
    run("sh", "-ec", "git init; git add .; "
        "git -c user.name=test -c user.email=test commit -m test", cwd=top)
    return top


def write_report(checkout, *results, suffix=""):
    """Writes the report of a gate on the commit, and returns its path."""
    revision = run("git", "rev-parse", "--short", "HEAD", cwd=checkout).strip()
    path = checkout.with_name("report.md")
    path.write_text(report.render([
        {**report.NOT_RUN, "tier": "gate", "file": "a", "name": result,
         "result": result, "revision": revision + suffix}
        for result in results], 0, "\n## Line coverage of a run of 1 tests\n"))
    return path


def publish_emulator(directory, source_version, program="/bin/true", status=0):
    """Publishes a package with the version that build-qemu would give it."""
    dsc = directory / "qemu.dsc"
    dsc.write_text(f"Version: 1:{source_version}\n")
    version = run("bash", "-c", 'top=$0 KEMARI_VERSION=0.1.0; '
                  '. "$top/packaging/lib.sh"; emulator_version "$1" trixie',
                  build.TOP, dsc).strip()
    return run(build.TOP / "packaging/publish", KEY, directory, "trixie",
               debian.repack_emulator(program, "10.0", version, directory),
               status=status)


def download_emulator(directory):
    """Returns the package that apt selects, with a private configuration."""
    state = Path(tempfile.mkdtemp(dir=directory))
    (state / "lists/partial").mkdir(parents=True)
    (state / "sources.list").write_text(
        f"deb [signed-by={directory}/apt/{KEYRING}] "
        f"copy:{directory}/apt trixie main\n")
    for command in ["update"], ["download", "kemari-qemu-10.0"]:
        run("apt-get", f"-oDir::Etc={state}", f"-oDir::State={state}",
            f"-oDir::Cache={state}", "-oAPT::Sandbox::User=root", *command,
            cwd=state)
    return next(state.glob("*.deb"))


@pytest.mark.ci
def test_security_update_replaces_the_emulator(tmp_path):
    for version in "10.0.2+ds-2", "10.0.2+ds-2+deb13u1", "10.0.13+ds-0+deb13u1":
        publish_emulator(tmp_path, version)
        assert version in download_emulator(tmp_path).name
    assert "is older" in publish_emulator(tmp_path, "10.0.2+ds-2", status=1)


@pytest.mark.ci
def test_published_package_never_changes(tmp_path):
    publish_emulator(tmp_path, "10.0.2-1")
    first = download_emulator(tmp_path).read_bytes()
    publish_emulator(tmp_path, "10.0.2-1", "/bin/false")
    assert download_emulator(tmp_path).read_bytes() == first


def test_update_reads_the_security_archive(tmp_path):
    run(build.TOP / "qemu-patches/build", "--source", "--update",
        env={**os.environ, "KEMARI_CACHE": tmp_path})
    log = (tmp_path / "qemu/fetch.log").read_text()
    assert "trixie-security/main Sources" in log


@pytest.mark.ci
def test_refusals(checkout, tmp_path):
    def refusal(key=KEY):
        return run(checkout / "packaging/release", "--key", key,
                   "--output", tmp_path, "--report", tmp_path / "report.md",
                   status=1)

    assert "no secret key" in refusal("unknown")
    assert "has no gate of commit" in refusal()
    write_report(checkout, "passed", suffix="-dirty")
    assert "has no gate of commit" in refusal()
    write_report(checkout, "passed", "failed")
    assert "have not passed" in refusal()
    version = re.search(r"AC_INIT.*\[(.*)\]",
                        (checkout / "configure.ac").read_text())[1]
    (tmp_path / "apt/source").mkdir(parents=True, exist_ok=True)
    (tmp_path / f"apt/source/kemari-{version}.commit").write_text("1234\n")
    assert "from commit 1234" in refusal()
    (checkout / "README.md").unlink()
    assert "uncommitted changes" in refusal()


@pytest.mark.timeout(7200)
def test_release_installs_as_the_manual_says(checkout, tmp_path):
    run(checkout / "quickstart", "release", "--key", KEY, "--output", tmp_path,
        "--report", write_report(checkout, "passed"))
    assert "-test-report.md" in (tmp_path / "apt/source/SHA256SUMS").read_text()
    run("sh", "-ec", "gpg --verify SHA256SUMS.asc; sha256sum -c SHA256SUMS",
        cwd=tmp_path / "apt/source")
    commands = re.search(r"## Using an apt repository.*?```sh(.*?)```",
                         (build.TOP / "docs/install.md").read_text(),
                         re.S)[1]
    for suite in "bookworm", "trixie":
        root = debian.Root(tmp_path / suite)
        root.create(suite)
        root.forbid_services()
        shutil.copytree(tmp_path / "apt", root / "srv/apt")
        root.run(f"""cp /srv/apt/{KEYRING} /etc/apt/keyrings
            echo 'APT::Install-Recommends "0";' >/etc/apt/apt.conf.d/minimal
            URL=file:/srv/apt
            {commands}
            apt-get install --simulate cockpit-kemari
            apt-get install --simulate kemari-voter
            kemarictl --help""")
        assert f"~{suite}" in root.run(
            "/usr/libexec/kemari/qemu-system-x86_64-10.0 --version")
        shutil.rmtree(root.path)
