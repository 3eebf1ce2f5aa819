# SPDX-License-Identifier: GPL-2.0-or-later
"""Backups outlive their host, and a restore does only what it has said."""

import json
import re
import shutil
import uuid
from pathlib import Path
from urllib.parse import quote
from xml.etree import ElementTree

import pytest

from kmrtest.component import kemarictl, run
from kmrtest.mock import cluster as mock
from kmrtest.mock.kemarid import CIB, LOG, TOP, definition, instances

pytestmark = [pytest.mark.ci, pytest.mark.parallel]

SHARED, OTHER = TOP / "work/backup", TOP / "work/other"
LOCAL = Path("/var/lib/kemari/backup")  # Each node has its own.
IMAGE = mock.IMAGES / "vm0.img"
ACCEPT = "--accept-data-loss"


@pytest.fixture
def cluster(settings_file, kemarid_stub, spawn, monkeypatch):
    with mock.cluster(spawn) as cluster:
        monkeypatch.setenv("MOCK_LOG", str(LOG))
        cluster.reset("stopped")
        for directory in SHARED, OTHER, LOCAL:
            directory.mkdir()
        yield cluster


def write(text):
    with IMAGE.open("r+b") as image:
        image.write(text)


def restore(directory, *options, **checks):
    return kemarictl("restore", "vm0", directory, ACCEPT, *options, **checks)


def runs(vm):
    return bool(instances(ElementTree.parse(CIB).getroot(), vm)[0])


def genid(vm):
    xml = definition(ElementTree.parse(CIB).getroot(), vm, "domain")
    return ElementTree.fromstring(xml).findtext("genid")


def add_genid(value):
    path = TOP / "work/vm0.xml"
    path.write_text(path.read_text().replace(
        "</uuid>", f"</uuid><genid>{value}</genid>"))
    kemarictl("define", path, "--disks=replicated")


def constrain(xml):
    run("cibadmin", "--create", "--scope=constraints", "--xml-text", xml)


def colocate():
    constrain("<rsc_colocation id='with' rsc='vm1-clone' rsc-role='Promoted' "
              "with-rsc='vm0-clone' with-rsc-role='Promoted' "
              "score='INFINITY'/>")


def start(vm):
    """The mock has no kemarid that would give the domain to libvirt."""
    kemarictl("start", vm)
    (TOP / "node1/domains" / vm).write_text(
        definition(ElementTree.parse(CIB).getroot(), vm, "domain"))


def last_backup():
    status = json.loads(kemarictl("status", "vm0", "--full",
                                  "--output-as=json", status=None))
    return status["pairs"][0]["last_backup"]


def set_up_site():
    """Makes this site primary. The other one has never had the VM."""
    (OTHER / "vm0").mkdir()
    write_peer(generation=0)
    start("vm0")
    kemarictl("site", "setup", "vm0", SHARED, OTHER)


def write_peer(generation, role="secondary"):
    (OTHER / "vm0/site.json").write_text(json.dumps({
        "vm": "vm0", "ticket": "vm0", "incoming": "/in", "outgoing": "/out",
        "role": role, "generation": generation, "disks": generation,
        "copied": 0, "final": ""}))


def test_undo_never_returns_to_an_earlier_restore(cluster):
    def assert_no_undo():
        before = IMAGE.read_bytes()
        assert "has no undo point" in restore(SHARED, "--undo", status=1)
        assert IMAGE.read_bytes() == before

    kemarictl("backup", "vm0", SHARED)
    store = SHARED / "vm0"
    shutil.copytree(store, OTHER / "vm0")
    write(b"first")
    command = re.search("To undo this restore, run: kemarictl (.*)",
                        restore(SHARED))[1]
    assert not IMAGE.read_bytes().startswith(b"first")
    assert "--from=" in kemarictl(*command.split(), ACCEPT)
    assert IMAGE.read_bytes().startswith(b"first")

    run("mount", "--bind", "-o", "ro", store, store)
    assert "To undo" not in restore(SHARED)
    run("umount", store)
    assert_no_undo()

    restore(SHARED)
    # Only the names tell the two points apart.
    for point in store.glob("*-undo"):
        shutil.copytree(point, OTHER / "vm0" / point.name)
    write(b"second")
    restore(OTHER)
    assert_no_undo()
    restore(OTHER, "--undo")
    assert IMAGE.read_bytes().startswith(b"second")


def test_undo_of_the_last_release_can_be_finished(cluster):
    """Release 0.3 names the undo point only in the store."""
    def interrupt_on(node):
        record = quote(f"4\nrestore\n{node}\n\n"
                       f"kemarictl restore vm0 {SHARED} --undo")
        run("cibadmin", "--modify", "--allow-create", "--scope=resources",
            "--xml-text", "<template id='kemari-operation-vm0' class='ocf' "
            f"provider='kemari' type='vm' description='{record}'/>")

    kemarictl("backup", "vm0", SHARED)
    write(b"first")
    restore(SHARED)
    shutil.copytree(SHARED / "vm0", OTHER / "vm0")
    run("cibadmin", "--delete", "--xpath",
        "//nvpair[@name='kemari-undo-point']")
    interrupt_on("node2")
    assert "has no undo point" in restore(SHARED, "--undo", status=1)
    interrupt_on("node1")
    assert "has no undo point" in restore(OTHER, "--undo", status=1)
    restore(SHARED, "--undo")
    assert IMAGE.read_bytes().startswith(b"first")


def test_backup_must_be_seen_by_another_host(cluster):
    refusal = kemarictl("backup", "vm0", LOCAL, status=1)
    assert f"node2 does not see the directory {LOCAL} of node1" in refusal
    assert "CONSENT  --local" in kemarictl("backup", "vm0", LOCAL, "--dry-run",
                                           status=1)
    assert "add --local" in kemarictl("backup", "--all", LOCAL, status=1)
    assert not list(LOCAL.iterdir()) and last_backup() == 0

    assert re.search(r"backed up to \S+ on node1",
                     kemarictl("backup", "vm0", LOCAL, "--local"))
    assert "only on node1" in kemarictl("status", "vm0", status=None)
    assert "add --local" in kemarictl("backup", "vm0", LOCAL, status=1)

    # The parent is shared, but not the store.
    (SHARED / "vm0").symlink_to(LOCAL / "vm0")
    assert "add --local" in kemarictl("backup", "vm0", SHARED, status=1)
    assert "WARNING" not in kemarictl("backup", "vm0", OTHER, "--local")
    assert "only on" not in kemarictl("status", "vm0", status=None)
    assert not list(TOP.rglob(".kemari-token*"))


def test_timer_goes_on_with_a_local_chain(cluster):
    for vm in "vm0", "vm1":
        kemarictl("backup", vm, LOCAL, "--local")
    for vm in "vm0", "vm1":
        start(vm)
    printed = kemarictl("backup", "--all", LOCAL, "--dry-run",
                        f"--scratch={SHARED}")
    assert printed.count("WARNING: node2 does not see") == 2


def test_backup_is_made_if_no_host_can_be_asked(cluster):
    cluster.enter_node3_off()
    cluster.kemarid.protocols["node2"] = 20
    assert "no other host can confirm" in kemarictl("backup", "vm0", SHARED)
    assert "only on node1" in kemarictl("status", "vm0", status=None)


def test_status_forgets_a_backup_with_its_host(cluster):
    kemarictl("backup", "vm0", SHARED)
    shared = last_backup()
    run("crm_resource", "--resource=vm0", "--meta",
        "--set-parameter=kemari-local-backup",
        f"--parameter-value={shared + 9} node3")
    CIB.write_text(re.sub('id="[^"]*-kemari-local-backup"',
                          'id="kemari-local-backup-vm0"', CIB.read_text()))
    assert last_backup() == shared + 9
    cluster.enter_node3_off()
    assert last_backup() == shared
    assert f'timestamp_seconds{{vm="vm0"}} {shared}\n' in kemarictl("metrics")
    assert "only on node3" in restore(SHARED, status=1)
    assert "only on node3" in restore(OTHER, status=1)


def test_forwarded_backup_credits_its_user(cluster):
    cluster.kemarid.pairs["vm0"] = {"replicated_disks": {
        "current": ["node2"], "replicas": [{"node": "node2", "intact": True}]}}
    run("env", "SUDO_UID=1", "kemarictl", "backup", "vm0", "/none", status=1)
    event, = re.findall("kemarid: record command failed .*", LOG.read_text())
    assert re.search(r"daemon ran on \S+: kemarictl backup vm0 /none$", event)


def test_forwarded_backup_survives_the_loss_of_its_last_reply(cluster):
    on_task, lost = cluster.kemarid.on_task, []

    def lose_status(message):
        answer = on_task(message)
        if lost or r'\"status\"' not in answer[1]:
            return answer
        lost.append(answer)
        return 0, '{"nodes": {"node2": null}}', ""

    cluster.kemarid.pairs["vm0"] = {"replicated_disks": {
        "current": ["node2"], "replicas": [{"node": "node2", "intact": True}]}}
    cluster.kemarid.on_task = lose_status
    text = kemarictl("backup", "vm0", "/none", status=1)
    assert lost and "no known result" not in text
    assert not list(Path("/run/kemari").glob("forward-*"))


def test_restore_stops_no_other_vm(cluster):
    kemarictl("backup", "vm0", SHARED)
    colocate()
    for vm in "vm0", "vm1":
        start(vm)
    assert "vm1 would be stopped" in restore(SHARED, status=1)
    assert runs("vm0") and runs("vm1")


def test_restore_promises_only_a_possible_boot(cluster):
    kemarictl("backup", "vm0", SHARED)
    start("vm0")
    constrain("<rsc_order id='after' first='vm1-clone' then='vm0-clone' "
              "first-action='promote' then-action='promote' "
              "symmetrical='false'/>")
    assert runs("vm0")
    assert "could not boot again" in restore(SHARED, status=1)
    assert runs("vm0")
    kemarictl("stop", "vm0")
    write(b"newer")
    printed = restore(SHARED)
    assert "and stays off" in printed and "constraint after" in printed
    assert not runs("vm0") and not IMAGE.read_bytes().startswith(b"newer")


def test_site_stops_no_other_resource_unnamed(cluster):
    set_up_site()
    constrain("<rsc_ticket id='also' rsc='service' ticket='vm0'/>")
    assert "service would be stopped" in kemarictl("site", "demote", "vm0",
                                                   status=1)
    run("cibadmin", "--delete", "--xml-text", "<rsc_ticket id='also'/>")
    colocate()
    start("vm1")
    assert "vm1 would be stopped" in kemarictl("site", "demote", "vm0",
                                               status=1)
    assert runs("vm0") and runs("vm1")

    write_peer(generation=2 ** 32, role="primary")
    assert "also stops: vm1" in kemarictl("site", "sync", "vm0")
    assert not runs("vm0")


def test_late_refusal_of_a_demotion_leaves_no_marker(cluster, fake_command):
    """The constraint appears after the preview."""
    set_up_site()
    kemarictl("stop", "vm0")
    ticket = "<rsc_ticket id='also' rsc='service' ticket='vm0'/>"
    real = shutil.which("cibadmin")
    fake_command("cibadmin", f"""{real} "$@" || exit
        [ "$1" != --patch ] || grep -q 'id="also"' {CIB} ||
            {real} --create --scope=constraints --xml-text "{ticket}" """)
    assert "service would be stopped" in kemarictl("site", "demote", "vm0",
                                                   status=1)
    assert "demoting" not in CIB.read_text()


def test_promotion_tells_the_guest(cluster):
    add_genid(uuid.uuid4())
    set_up_site()
    kemarictl("stop", "vm0")
    kemarictl("site", "demote", "vm0")
    before = genid("vm0")
    write_peer(generation=2 ** 32)
    assert "ARE LOST" in kemarictl("site", "promote", "vm0", status=2)
    assert genid("vm0") == before
    kemarictl("site", "promote", "vm0", ACCEPT)
    assert runs("vm0") and genid("vm0") != before


def test_each_way_back_has_a_new_generation_id(cluster):
    add_genid(uuid.uuid4())
    kemarictl("backup", "vm0", SHARED)
    seen = [genid("vm0")]
    for options in [], ["--undo"], ["--disk=vda"]:
        assert "new generation ID" in restore(SHARED, *options)
        seen.append(genid("vm0"))
    kemarictl("recover", "vm0", SHARED, "--as=new")
    seen.append(genid("new"))
    (SHARED / "vm0").rename(SHARED / "renamed")
    assert "belongs to the VM vm0" in kemarictl("recover", "renamed", SHARED,
                                                status=1)
    kemarictl("stop", "vm0")
    kemarictl("undefine", "vm0")
    kemarictl("recover", "renamed", SHARED)
    seen.append(genid("renamed"))
    assert len(set(map(uuid.UUID, seen))) == 6


def test_empty_generation_id_is_left_to_libvirt(cluster):
    add_genid("")
    kemarictl("backup", "vm0", SHARED)
    assert "generation ID" not in restore(SHARED)
    assert genid("vm0") == ""
