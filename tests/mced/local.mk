# SPDX-License-Identifier: GPL-2.0-or-later
# The tests of kemari-mced; included by Makefile.am.
EXTRA_DIST += tests/mced/conftest.py tests/mced/days tests/mced/formats \
	tests/mced/recorded tests/mced/test_daemon.py tests/mced/test_days.py \
	tests/mced/test_overhead.py tests/mced/test_rasdaemon.py

noinst_PROGRAMS += tests/mced/mkpages tests/mced/stub
tests_mced_mkpages_LDADD = $(mced_libs)
tests_mced_stub_LDADD = $(kemari_libs)

if HAVE_CMOCKA
mced_tests = tests/mced/test_blockdev tests/mced/test_decode \
	tests/mced/test_trace_parser tests/mced/test_policy
check_PROGRAMS += $(mced_tests)
TESTS += $(mced_tests)

# tests/unit/test_adapters.py runs this program as root.
noinst_PROGRAMS += tests/mced/test_sources

tests_mced_test_blockdev_LDADD = $(mced_libs) $(CMOCKA_LIBS)
tests_mced_test_decode_LDADD = $(mced_libs) $(CMOCKA_LIBS)
tests_mced_test_trace_parser_LDADD = $(mced_libs) $(CMOCKA_LIBS)
tests_mced_test_policy_LDADD = $(mced_libs) $(CMOCKA_LIBS)
tests_mced_test_sources_LDADD = $(mced_libs) $(CMOCKA_LIBS)
tests_mced_test_trace_parser_CFLAGS = $(AM_CFLAGS) -DTESTS='"$(abs_top_srcdir)/tests"'
endif
