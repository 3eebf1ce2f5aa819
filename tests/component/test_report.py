# SPDX-License-Identifier: GPL-2.0-or-later
"""Plants secrets on a node without a cluster, and searches its report.

Each secret contains "s3cr", and each text that must remain contains "keep".
"""

import os
import re
import tarfile
from pathlib import Path
from xml.etree import ElementTree

import pytest

from kmrtest.component import mount_tmpfs, program, run
from kmrtest.wait import wait_for

pytestmark = [pytest.mark.parallel, pytest.mark.usefixtures("node")]

CIB = """<cib><!-- s3cr01 --><primitive id="keep01" description="s3cr02">
<nvpair name="password" value="s3cr03 &amp;x"/>
<nvpair name="vendor_option" value="s3cr04-long"/>
<nvpair name="pcmk_host_list" value="keep02"/>
<nvpair name="domain" value="&lt;cmdline>s3cr05"/></primitive>
<recipient value="https://example.org/hook/s3cr06"/>
<lrm_rsc_op op-digest="s3cr07" exit-reason="s3cr08"/></cib>"""
DOMAIN = """<domain xmlns:q="urn:q"><name>keep03</name>s3cr10
<description>s3cr11</description><metadata><name>s3cr12</name></metadata>
<os><cmdline>s3cr13</cmdline></os><oemStrings><entry>s3cr14</entry></oemStrings>
<graphics type="vnc" passwd="s3cr15"/><graphics type="spice" passwd="s3cr16"/>
<source protocol="https" name="keep04?sig=s3cr17" query="s3cr18">
<cookie name="a">s3cr19</cookie></source><source name="p/i:key=s3cr20"/>
<q:arg value="secret,data=s3cr21"/><q:env name="A" value="s3cr22"/></domain>"""
MESSAGES = f"""keep05 tried s3cr03 &x, s3cr03%20%26x and s3cr04-long
keep06 tried s3cr09, s3cr15 and s3cr30
cannot open iscsi://user%s3cr40@keep07/iqn
cannot open https://user:a/@s3cr41@keep08/a?signature=s3cr42
keep09 rbd:pool/image:id=admin:key=s3cr43
keep10 AQs3cr44{"x" * 30}==
keep11 {{"password": "two s3cr45"}}
keep12 ipmitool -U admin -P s3cr46
keep13 ran poweroff-by s3cr32
MIIs3cr47{"x" * 55}
"""
FILES = {
    "/var/lib/pacemaker/cib/cib.xml": CIB,
    "/var/lib/pacemaker/cib/cib-1.raw":
        '<cib><nvpair name="passwd" value="s3cr09"/></cib>',
    "/etc/kemari/vm0.xml": DOMAIN,
    "/etc/kemari/broken.xml": "<domain><graphics passwd='s3cr23'",
    "/etc/kemari/other.xml": "<secret><name>s3cr24</name></secret>",
    "/var/lib/kemari/definitions/vm0.xml": DOMAIN,
    "/run/libvirt/qemu/keep03.xml":
        f"<domstatus id='s3cr25'>{DOMAIN}</domstatus>",
    "/etc/corosync/corosync.conf":
        "totem {\n token: keep14\n key: s3cr30\n # s3cr31\n}\n",
    "/etc/kemari/kemari.conf":
        "self_fence_command = poweroff-by s3cr32\n# s3cr33\n"
        "uri = qemu+ssh://root:s3cr34@keep15/system\n",
    "/var/lib/kemari/vm0.state": "keep16",
    "/run/kemari/events": MESSAGES,
    "/var/log/kemari/kemarid.log": MESSAGES,
    "/var/log/pacemaker/pacemaker.log":
        "based info: ++ s3cr50 error: x\n"
        "fenced warning: fence_x[1] stderr: [ s3cr51 ]\n"
        "fenced notice: keep17 s3cr03 &amp;x\n",
    "/var/log/libvirt/qemu/keep03.log":
        "-object data=s3cr52 \\\nCode=s3cr53\n"
        "2026-01-01T00:00:00Z keep18: -smbios type=11,value=s3cr54: bad\n",
    **dict.fromkeys("""
        /etc/corosync/authkey /etc/pacemaker/authkey /etc/kemari/keys/keys.psk
        /etc/kemari/keys/server-key.pem /run/kemari/keys/vm0/keys.psk
        /etc/libvirt/qemu.conf /etc/libvirt/secrets/a.base64 /etc/ceph/keyring
        /etc/iscsi/iscsid.conf /var/lib/libvirt/swtpm/a/tpm2-00.permall
        /var/lib/kemari/vm0.tpm /var/lib/kemari/vm0.save /dev/shm/vm0
        /var/lib/libvirt/qemu/dump/vm0 /var/log/libvirt/qemu/vm0-console.log
        """.split(), "2026-01-01 s3cr60"),
}


def plant(path, text):
    Path(path).parent.mkdir(parents=True, exist_ok=True)
    Path(path).write_text(text)


@pytest.fixture
def node(empty_state, monkeypatch):
    mount_tmpfs("/var/log")
    run("mkdir", "/run/upper", "/run/work")
    run("mount", "-t", "overlay", "overlay", "/etc", "-o",
        "lowerdir=/etc,upperdir=/run/upper,workdir=/run/work")
    monkeypatch.setenv("PATH", str(program("")), prepend=os.pathsep)


@pytest.fixture
def journal(node, spawn):
    """Returns a function that logs to a private journald."""
    def log(text):
        run("systemd-cat", "-t", "kemarid", input=text + "the end\n")
        wait_for("the journal", lambda: "the end" in run("journalctl"), 60)

    plant("/etc/machine-id", "1" * 32 + "\n")
    plant("/etc/systemd/journald.conf", "[Journal]\nReadKMsg=no\nAudit=\n")
    spawn("/lib/systemd/systemd-journald")
    wait_for("journald", lambda: "Journal started" in run("journalctl"), 60)
    return log


def write_report(path, **options):
    return run(program("kemarid/kemarictl/write-report"), path, **options)


def report():
    path = Path("/run/report.tar.gz")
    write_report(path, umask=0)
    assert path.stat().st_mode & 0o777 == 0o600
    with tarfile.open(path) as archive:
        return {entry.name.partition("/")[2]:
                archive.extractfile(entry).read().decode() for entry in archive}


@pytest.mark.ci
def test_report_has_no_secret(journal, spawn):
    for path, text in FILES.items():
        plant(path, text)
    journal(MESSAGES)
    spawn("sh", "-c", "read line", "s3cr61")
    os.symlink("/etc/corosync/authkey", "/var/lib/kemari/forced.log")
    os.mkfifo("/var/lib/kemari/vm0.replica")

    files = report()
    assert [(name, line) for name, text in files.items()
            for line in text.splitlines() if "s3cr" in line] == []
    kept = re.compile(r"keep\d\d").findall
    assert set(kept(str(files))) == set(kept(str(FILES)))
    assert kept(files["journal-kemari.txt"]) == kept(MESSAGES)
    assert "no-kemarid" in files["overview.json"]
    assert "Not included: etc/kemari/broken.xml" in files["README"]
    ElementTree.fromstring(files["run/libvirt/qemu/keep03.xml"])


def test_only_the_end_of_a_huge_log_is_read():
    path = "/var/log/kemari/kemarid.log"
    plant(path, "password=")
    os.truncate(path, 1 << 40)
    with open(path, "a") as file:
        file.write(" s3cr\nkeep\n")
    assert report()[path[1:]] == "keep\n"


def test_existing_file_is_not_overwritten():
    os.symlink("/run/victim", "/run/link")
    assert "File exists" in write_report("/run/link", status=1)
    assert not os.path.exists("/run/victim")
