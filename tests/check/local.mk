# SPDX-License-Identifier: GPL-2.0-or-later
# Domains as people have them, and what `kemarictl check` says of each.
EXTRA_DIST += tests/check/engine.py tests/check/expected tests/check/files \
	tests/check/import tests/check/places tests/check/run
noinst_PROGRAMS += tests/check/derive tests/check/follow
tests_check_derive_SOURCES = tests/check/derive.c
tests_check_derive_CFLAGS = $(AM_CFLAGS) $(QB_CFLAGS) $(XML_CFLAGS) \
	$(JANSSON_CFLAGS) $(UUID_CFLAGS)
tests_check_derive_LDADD = $(kemari_libs) $(XML_LIBS) $(JANSSON_LIBS) $(UUID_LIBS)
tests_check_follow_SOURCES = tests/check/follow.c
tests_check_follow_CFLAGS = $(AM_CFLAGS) $(XML_CFLAGS) $(JANSSON_CFLAGS)
tests_check_follow_LDADD = $(kemari_libs) $(XML_LIBS) $(JANSSON_LIBS)
TESTS += tests/check/import tests/check/places tests/check/run
