# SPDX-License-Identifier: GPL-2.0-or-later
"""Installs, upgrades, removes and purges the package in a clean Debian root.

No service runs there. test_hosts.py covers that.
"""

import contextlib
import re
import shutil
import subprocess
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from kmrtest import build, debian

pytestmark = [pytest.mark.parallel, pytest.mark.timeout(1800)]

APT = "apt-get -qy --no-install-recommends"
STATUS = "dpkg-query -W -f '${db:Status-Status}' kemari"
CONFIGURATION = "etc/kemari/kemari.conf"
UNIT_LINK = "etc/systemd/system/pacemaker.service.wants/kemarid.service"
PROGRAMS = {
    "kemarictl": "kemarictl --help",
    "kemarid": "kemarid -h",
    "kemari-mced": "kemari-mced -h",
    "fence-agent": "fence_kemari -o metadata | xmllint --noout -",
    "resource-agent": "OCF_ROOT=/usr/lib/ocf /usr/lib/ocf/resource.d/kemari/vm "
                      "meta-data | xmllint --noout -",
}
DOMAIN_PROFILE = """#include <tunables/global>
profile libvirt-test {
  #include <abstractions/libvirt-qemu>
}
"""


@contextlib.contextmanager
def mounted(kind, options="defaults"):
    with tempfile.TemporaryDirectory() as path:
        subprocess.run(["mount", "-t", kind, "-o", options, kind, path],
                       check=True)
        try:
            yield Path(path)
        finally:
            subprocess.run(["umount", "--lazy", path], check=True)


def declared_dependencies():
    """Returns the package's Depends, except those that the build computes."""
    control = (build.TOP / "packaging/debian/control").read_text()
    field = re.search(r"^Depends:\n((?: .*\n)+)", control, re.M)[1]
    return re.findall(r"^ ([^$\n]+),$", field, re.M)


@pytest.fixture(scope="module")
def tmpfs():
    """dpkg syncs all the time, so it is much faster in memory."""
    with mounted("tmpfs", "size=4G") as path:
        yield path


@pytest.fixture(scope="module")
def package(tmpfs):
    return debian.build_package("build", "--output", tmpfs)


@pytest.fixture(scope="module")
def voter(package):
    return next(package.parent.glob("voter/kemari-voter_*.deb"))


@pytest.fixture(scope="module")
def page(package):
    return next(package.parent.glob("cockpit-kemari_*.deb"))


@pytest.fixture(scope="module")
def installed(request, tmpfs):
    """A root with the package. Its dependencies install during its build."""
    root = debian.Root(tmpfs / "root")
    with ThreadPoolExecutor() as pool:
        creation = pool.submit(root.create, debian.local_release(),
                               ["apparmor", *declared_dependencies()])
        package = request.getfixturevalue("package")
        creation.result()
    root.forbid_services()
    shutil.copy(package, root / "kemari.deb")
    root.run(f"{APT} install /kemari.deb")
    root.run("rm /var/lib/apt/lists/*Packages*")  # apt starts faster now.
    return root


@pytest.fixture
def root(installed):
    """A copy of that root, which the test may change."""
    with mounted("tmpfs") as changes:
        (changes / "upper").mkdir()
        (changes / "work").mkdir()
        with mounted("overlay", f"lowerdir={installed.path},upperdir="
                     f"{changes}/upper,workdir={changes}/work") as path:
            yield debian.Root(path)


def upgrade(root):
    """Installs the same files with a higher version."""
    newer = debian.newer(root / "kemari.deb", root.path)
    root.run(f"{APT} install /{newer.name}")
    assert "+newer" in root.run("dpkg-query -W kemari")


def test_install(root):
    assert root.run(STATUS) == "installed"


def test_group_of_readers_is_created_empty(root):
    assert root.run("getent group kemari-readers").endswith(":\n")


def test_lintian_has_no_warning(package, voter, page):
    subprocess.run(["lintian", "--fail-on", "error,warning", package, voter,
                    page], check=True)


def test_replicas_are_verified_by_default(root):
    root.run("test -L /etc/systemd/system/timers.target.wants/"
             "kemari-verify.timer")


def test_cockpit_page(root, page):
    shutil.copy(page, root / "page.deb")
    root.run("""dpkg --install --ignore-depends=cockpit-bridge /page.deb
                test -s /usr/share/cockpit/kemari/index.js
                /usr/libexec/cockpit-kemari/jobs list
                test ! -e /lib/systemd/system/cockpit.service.d""")
    licenses = (root / "usr/share/doc/cockpit-kemari/copyright").read_text()
    for work in "Kemari", "react-dom", "@patternfly/react-core", "uplot":
        assert work in licenses


@pytest.mark.parametrize("program", PROGRAMS)
def test_program_starts(root, program):
    root.run(PROGRAMS[program])


def test_libraries_are_installed(root):
    assert "not found" not in root.run(
        "ldd $(command -v kemarictl kemarid kemari-mced)")


def test_helper_commands_are_installed(root):
    root.run("type attrd_updater cibadmin crm_resource setpriv virsh xmllint")


def test_units_name_existing_programs(root):
    """systemd-analyze does not look inside `sh -c`."""
    root.run(r"""dpkg -L kemari | grep '\.service$' | xargs grep -h ^Exec |
                 grep -oE '(/usr)?/s?bin/[a-z_-]+' | xargs stat -c %n""")


def test_kemarid_is_enabled_with_pacemaker(root):
    assert (root / UNIT_LINK).is_symlink()


def test_systemd_accepts_units(root):
    root.run("systemd-analyze verify --man=no kemarid.service "
             "kemari-mced.service")


def test_logrotate_accepts_configuration(root):
    root.run("logrotate --debug /etc/logrotate.d/kemari")


@pytest.mark.parametrize("profile", ["usr.sbin.libvirtd", "domain"])
def test_emulator_package_edits_apparmor_profile(root, profile):
    def emulator_rules():
        rules = root.run(
            f"apparmor_parser -QKT --debug /etc/apparmor.d/{profile}")
        return rules.count("/usr/libexec/kemari/qemu-system-x86_64")

    (root / "etc/apparmor.d/domain").write_text(DOMAIN_PROFILE)
    for release in "10.0", "10.0", "10.2":
        package = debian.repack_emulator("/bin/true", release, "1", root.path)
        root.run(f"dpkg --install /{package.name}")
    assert emulator_rules() == 2
    root.run("dpkg --remove kemari-qemu-10.0")
    assert emulator_rules() == 1
    root.run("dpkg --remove kemari-qemu-10.2")
    assert emulator_rules() == 0


def test_upgrade_keeps_configuration(root):
    root.run(f"echo '# edited' >>/{CONFIGURATION}")
    upgrade(root)
    assert "# edited" in (root / CONFIGURATION).read_text().splitlines()


def test_removal_is_refused_while_a_guest_runs(root):
    """Without its resource agent, the node would be fenced."""
    root.run("mkdir /run/kemari; touch /run/kemari/vm0.pid; "
             f"{APT} remove kemari", status=100)
    assert root.run(STATUS) == "installed"
    root.run(f"{APT} remove kemari")  # Each script gets an empty /run.


def test_voter_needs_no_hypervisor(root, voter):
    shutil.copy(voter, root / "voter.deb")
    root.run(f"{APT} purge kemari; {APT} remove "
             "'?name(^libvirt-daemon)' '?name(^qemu)' libvirt-clients; "
             "groupdel kemari-readers; dpkg --install /voter.deb")
    root.run("getent group kemari-readers")
    assert not (root / "usr/sbin/libvirtd").exists()
    for program in "kemarictl", "kemarid", "kemari-mced":
        root.run(PROGRAMS[program])
    root.run("systemd-analyze verify --man=no kemarid.service")
    assert (root / UNIT_LINK).is_symlink()
    assert "vote_only = yes" in (root / CONFIGURATION).read_text().splitlines()


def test_removal_keeps_configuration(root):
    root.run(f"{APT} remove kemari")
    assert not (root / "usr/sbin/kemarid").exists()
    assert (root / CONFIGURATION).exists()


def test_install_after_removal(root):
    root.run(f"{APT} remove kemari; {APT} install /kemari.deb")
    for script in PROGRAMS.values():
        root.run(script)


def test_purge_removes_configuration_and_disables_units(root):
    root.run(f"{APT} purge kemari")
    assert not (root / CONFIGURATION).exists()
    assert not (root / UNIT_LINK).is_symlink()


def test_ownership_record_survives_upgrade_and_purge(root):
    record = root / "var/lib/kemari/vm0.state"
    record.parent.mkdir(exist_ok=True)
    record.write_text("vm=vm0\n")
    upgrade(root)
    root.run(f"{APT} purge kemari")
    assert record.exists()
