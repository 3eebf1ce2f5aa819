# SPDX-License-Identifier: GPL-2.0-or-later
# kemari-mced; included by Makefile.am.

# what decides
kemari_health_sources = \
	mce-monitor/hwdecode.c mce-monitor/hwdecode.h \
	mce-monitor/hwdecode_mce.c \
	mce-monitor/hwrecord.c mce-monitor/hwrecord.h \
	mce-monitor/limits.c mce-monitor/limits.h \
	mce-monitor/policy.c mce-monitor/policy.h mce-monitor/policy_priv.h \
	mce-monitor/policy_sources.c
# what reads pages
kemari_pages_sources = \
	mce-monitor/hwrecord.c mce-monitor/hwrecord.h \
	mce-monitor/pages.c mce-monitor/pages.h \
	mce-monitor/replay.c mce-monitor/replay.h \
	mce-monitor/ringpage.c mce-monitor/ringpage.h
kemari_mced_io_sources = \
	mce-monitor/disks.c mce-monitor/disks.h \
	mce-monitor/pages.c mce-monitor/pages.h \
	mce-monitor/replay.c mce-monitor/replay.h \
	mce-monitor/report.c mce-monitor/report.h \
	mce-monitor/ringpage.c mce-monitor/ringpage.h \
	mce-monitor/source_edac.c mce-monitor/source_edac.h \
	mce-monitor/source_link.c mce-monitor/source_link.h \
	mce-monitor/source_trace.c mce-monitor/source_trace.h

sbin_PROGRAMS += kemari-mced
kemari_mced_SOURCES = \
	mce-monitor/daemon.c mce-monitor/daemon.h \
	mce-monitor/main.c \
	mce-monitor/monitor.c mce-monitor/monitor.h \
	$(kemari_mced_io_sources) $(kemari_health_sources)
kemari_mced_CFLAGS = $(AM_CFLAGS) $(QB_CFLAGS) $(TRACE_CFLAGS)
kemari_mced_LDADD = $(kemari_libs) $(TRACE_LIBS)

if HAVE_CMOCKA
check_PROGRAMS += tests/mced/test_hwdecode tests/mced/test_policy
tests_mced_test_hwdecode_SOURCES = tests/mced/test_hwdecode.c \
	$(kemari_health_sources)
tests_mced_test_hwdecode_CFLAGS = $(AM_CFLAGS) $(CMOCKA_CFLAGS)
tests_mced_test_hwdecode_LDADD = $(CMOCKA_LIBS)
tests_mced_test_policy_SOURCES = tests/mced/test_policy.c \
	$(kemari_health_sources)
tests_mced_test_policy_CFLAGS = $(AM_CFLAGS) $(CMOCKA_CFLAGS)
tests_mced_test_policy_LDADD = $(CMOCKA_LIBS)
check_PROGRAMS += tests/mced/test_pages
tests_mced_test_pages_SOURCES = tests/mced/test_pages.c \
	$(kemari_pages_sources) mce-monitor/hwdecode.c mce-monitor/hwdecode_mce.c
tests_mced_test_pages_CFLAGS = $(AM_CFLAGS) $(CMOCKA_CFLAGS) $(TRACE_CFLAGS) \
	-DTESTS='"$(abs_top_srcdir)/tests"'
tests_mced_test_pages_LDADD = $(kemari_libs) $(CMOCKA_LIBS) $(TRACE_LIBS)
check_PROGRAMS += tests/mced/test_sources
tests_mced_test_sources_SOURCES = tests/mced/test_sources.c \
	tests/unit/loop_help.h \
	mce-monitor/report.c mce-monitor/source_edac.c $(kemari_health_sources)
tests_mced_test_sources_CFLAGS = $(AM_CFLAGS) $(CMOCKA_CFLAGS) $(QB_CFLAGS)
tests_mced_test_sources_LDADD = $(kemari_libs) $(CMOCKA_LIBS)
TESTS += tests/mced/test_sources.sh
check_PROGRAMS += tests/mced/test_disks
tests_mced_test_disks_SOURCES = tests/mced/test_disks.c \
	mce-monitor/disks.c mce-monitor/disks.h mce-monitor/hwrecord.c
tests_mced_test_disks_CFLAGS = $(AM_CFLAGS) $(CMOCKA_CFLAGS)
tests_mced_test_disks_LDADD = $(kemari_libs) $(CMOCKA_LIBS)
TESTS += tests/mced/test_disks tests/mced/test_hwdecode tests/mced/test_pages \
	tests/mced/test_policy
endif

check_PROGRAMS += tests/mced/mkpages
tests_mced_mkpages_SOURCES = tests/mced/mkpages.c $(kemari_pages_sources)
tests_mced_mkpages_CFLAGS = $(AM_CFLAGS) $(TRACE_CFLAGS)
tests_mced_mkpages_LDADD = $(kemari_libs) $(TRACE_LIBS)

TESTS += tests/mced/replay-days
EXTRA_DIST += tests/mced/rasdaemon tests/mced/rasdaemon-compare.py \
	tests/mced/bench tests/mced/test_sources.sh tests/mced/replay-days tests/mced/days tests/mced/formats \
	tests/mced/recorded

noinst_PROGRAMS += tests/mced/stub
tests_mced_stub_SOURCES = tests/mced/stub.c
tests_mced_stub_CFLAGS = $(AM_CFLAGS) $(QB_CFLAGS)
tests_mced_stub_LDADD = $(kemari_libs)
