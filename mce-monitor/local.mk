# SPDX-License-Identifier: GPL-2.0-or-later
# kemari-mced; included by Makefile.am.

# The daemon and its tests share this library.
noinst_LIBRARIES += mce-monitor/libkmrmced.a
mce_monitor_libkmrmced_a_SOURCES = \
	mce-monitor/blockdev.c mce-monitor/blockdev.h \
	mce-monitor/decode.c mce-monitor/decode.h \
	mce-monitor/decode_mce.c \
	mce-monitor/record.c mce-monitor/record.h \
	mce-monitor/trace_parser.c mce-monitor/trace_parser.h \
	mce-monitor/policy.c mce-monitor/policy.h \
	mce-monitor/policy_priv.h \
	mce-monitor/policy_sources.c mce-monitor/policy_verdicts.c \
	mce-monitor/replay.c mce-monitor/replay.h \
	mce-monitor/report.c mce-monitor/report.h \
	mce-monitor/ring_page.c mce-monitor/ring_page.h \
	mce-monitor/source_edac.c mce-monitor/source_edac.h \
	mce-monitor/source_link.c mce-monitor/source_link.h \
	mce-monitor/source_trace.c mce-monitor/source_trace.h
mced_libs = mce-monitor/libkmrmced.a $(kemari_libs) $(TRACE_LIBS)

sbin_PROGRAMS += kemari-mced
kemari_mced_SOURCES = \
	mce-monitor/daemon.c mce-monitor/daemon.h \
	mce-monitor/main.c \
	mce-monitor/pipeline.c mce-monitor/pipeline.h
kemari_mced_LDADD = $(mced_libs) $(CMAP_LIBS)
