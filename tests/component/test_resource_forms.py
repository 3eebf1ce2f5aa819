# SPDX-License-Identifier: GPL-2.0-or-later
"""kemarictl handles the templates and the tags of an administrator."""

from xml.etree import ElementTree

import pytest

from kmrtest.component import kemarictl, run
from kmrtest.mock import cluster as mock
from kmrtest.mock.kemarid import CIB

pytestmark = [pytest.mark.ci, pytest.mark.parallel]


@pytest.fixture
def cluster(settings_file, kemarid_stub, spawn):
    with mock.cluster(spawn) as cluster:
        yield cluster


def test_resource_of_a_template_is_the_resource_of_its_vm(cluster):
    cluster.reset()
    cib = ElementTree.parse(CIB)
    primitive = cib.find(".//primitive[@id='vm0']")
    cib.find("configuration/resources").insert(
        0, ElementTree.Element("template", primitive.attrib, id="protected"))
    primitive.attrib = {"id": "vm0", "template": "protected"}
    cib.write(CIB)
    assert "vm0 is stopped" in kemarictl("stop", "vm0")
    kemarictl("start", "vm0")
    assert len(ElementTree.parse(CIB).findall(".//clone")) == 2


def test_tag_ends_with_its_last_member(cluster):
    cluster.reset("stopped")
    run("cibadmin", "--create", "--scope=configuration", "--xml-text",
        "<tags><tag id='web'><obj_ref id='vm0-clone'/></tag></tags>")
    run("cibadmin", "--create", "--scope=constraints", "--xml-text",
        "<rsc_location id='avoid' rsc='web' node='node3' score='-INFINITY'/>")
    kemarictl("undefine", "vm0")
    assert "avoid" not in CIB.read_text()
