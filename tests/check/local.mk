# SPDX-License-Identifier: GPL-2.0-or-later
# The tests of `kemarictl check` and `import`; included by Makefile.am.
EXTRA_DIST += tests/check/expected tests/check/files \
	tests/check/test_disk_sources.py tests/check/test_domains.py \
	tests/check/test_backends.py tests/check/test_tpm_check.py \
	tests/check/test_with_libvirt.py
noinst_PROGRAMS += tests/check/derive tests/check/apply_edits
tests_check_derive_LDADD = $(kemari_libs) $(XML_LIBS) \
	$(JANSSON_LIBS) $(UUID_LIBS)
tests_check_apply_edits_LDADD = $(check_libs) $(kemari_libs) $(XML_LIBS) \
	$(JANSSON_LIBS)
EXTRA_DIST += tests/root.list
