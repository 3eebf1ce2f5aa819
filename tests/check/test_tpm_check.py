# SPDX-License-Identifier: GPL-2.0-or-later
"""`kemarictl check` refuses the TPMs that cannot be protected."""

import re

import pytest

from kmrtest.domains import Domain

pytestmark = [pytest.mark.quick, pytest.mark.parallel]

CRB = "<tpm model='tpm-crb'><backend type='emulator'>{}</backend></tpm>"
IMAGE = ("<disk type='file'><driver type='{}'/><source file='/srv/tpm'/>"
         "<target dev='vdtpm' bus='virtio'/></disk>")
CASES = {
    "accepted": (CRB.format(""), None),
    "passthrough": ("<tpm><backend type='passthrough'/></tpm>", "passthrough"),
    "external": ("<tpm><backend type='external'/></tpm>", "external"),
    "old": ("<tpm><backend type='emulator' version='1.2'/></tpm>", "only 2.0"),
    "no_version": ("<tpm><backend type='emulator'/></tpm>", "version='2.0'"),
    "encrypted": (CRB.format("<encryption secret='x'/>"), "encrypted"),
    "source": (CRB.format("<source type='dir' path='/srv'/>"), "<source>"),
    "qcow2_image": (CRB.format("") + IMAGE.format("qcow2"), "make it raw"),
    "lone_image": (IMAGE.format("raw"), "there is no TPM"),
}


@pytest.mark.parametrize("case", CASES)
def test_refusal_names_its_reason(case, workdir):
    xml, reason = CASES[case]
    domain = Domain("20-tpm-and-sata", workdir)
    domain.path.write_text(re.sub("<tpm.*</tpm>", xml, domain.path.read_text()))
    errors = [error for error in domain.errors() if "TPM" in error]
    assert [reason in error for error in errors] == ([True] if reason else [])
    if case in ("no_version", "source"):  # The guest can keep such a TPM.
        domain.follow_advice()
        assert "<tpm" in domain.path.read_text()
