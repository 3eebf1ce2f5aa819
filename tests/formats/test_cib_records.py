# SPDX-License-Identifier: GPL-2.0-or-later
"""Today's kemarictl reads each release's CIB, and refuses later versions."""

import json
import re
from pathlib import Path
from urllib.parse import unquote
from xml.etree import ElementTree

import pytest

from kmrtest.component import kemarictl
from kmrtest.formats import Stored, each_release

pytestmark = [pytest.mark.ci, pytest.mark.parallel]

CIB = Path("/run/cib.xml")
UNKNOWN = "has format version 9, which this release of Kemari cannot read"
newest = pytest.mark.parametrize("stored", [Stored("0.2.0")], ids=["0.2.0"])


@pytest.fixture(autouse=True)
def cib(stored, kemarid_stub, monkeypatch):
    CIB.write_text(
        "<cib validate-with='pacemaker-3.9' epoch='1' num_updates='0' "
        f"admin_epoch='0' have-quorum='1'>{stored.read('cib').decode()}"
        "<status/></cib>")
    monkeypatch.setenv("CIB_file", str(CIB))
    Path("/run/stub-status.json").write_text(json.dumps(dict(
        node="node1", quorate=True, members=[], pairs=[])))


def edit(old, new):
    assert old in CIB.read_text()
    CIB.write_text(CIB.read_text().replace(old, new))


def operations():
    overview = json.loads(kemarictl("overview", "--output-as=json"))
    return {item["vm"]: item for item in overview["operations"]}


@each_release
def test_definition(stored):
    for vm in "vm0", "shared":
        pair = ElementTree.fromstring(stored.cib_element(f"kemari-domain-{vm}"))
        assert kemarictl("dumpxml", vm) == unquote(pair.get("value"))

    CIB.write_text(re.sub('<nvpair id="kemari-format-vm0".*?>', "",
                          CIB.read_text()))
    edit('<nvpair id="kemari-disks-vm0"', '<nvpair id="kemari-format-vm0" '
         'name="format" value="9"/><nvpair id="kemari-disks-vm0"')
    assert UNKNOWN in kemarictl("dumpxml", "vm0", status=1)


@each_release
def test_site_record(stored):
    """Release 0.1 has kept it in a meta attribute, which is not trusted."""
    status = json.loads(kemarictl("status", "--full", "--output-as=json",
                                  status=None, stderr=None))
    record = json.loads(stored.read("site.json"))
    record.pop("format", None)
    assert status["sites"] == [
        record | {"unconfirmed": stored.release == "0.1.0"}]

    CIB.write_text(CIB.read_text().replace(",&quot;format&quot;:1", ""))
    edit("{&quot;vm&quot;", "{&quot;format&quot;:9,&quot;vm&quot;")
    assert UNKNOWN in kemarictl("start", "site", "--dry-run", status=1)


@each_release
def test_unfinished_operation(stored):
    """Release 0.1 has left only the constraint."""
    operation = operations()["adopted"]
    options = "" if stored.release == "0.1.0" else " --save"
    assert operation["node"] == "node1"
    assert operation["finish"] == f"kemarictl adopt adopted{options}"
    assert operation["undo"] == "kemarictl release adopted"


@newest
@pytest.mark.parametrize("start, reason", [("1 9%0Aadopt%0A", UNKNOWN),
                                           ("1%0A", "is damaged")],
                         ids=["later", "damaged"])
def test_unreadable_operation_blocks_its_vm(stored, start, reason):
    edit('kemari-operation-adopted', 'kemari-operation-shared')
    edit('"1%0Aadopt%0A', f'"{start}')
    assert reason in operations()["shared"]["text"]
    for command in "stop", "cancel":
        assert reason in kemarictl(command, "shared", "--dry-run", status=1)
