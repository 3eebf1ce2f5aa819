# SPDX-License-Identifier: GPL-2.0-or-later
# --enable-coverage; see tests/coverage/README.md.
EXTRA_DIST += tests/coverage/README.md tests/coverage/counters.c \
	tests/coverage/counters.ld

if COVERAGE
BUILT_SOURCES += tests/coverage/counters.o
CLEANFILES += tests/coverage/counters.o
AM_CFLAGS += --coverage -fdata-sections
LIBS += tests/coverage/counters.o --coverage \
	-Wl,--build-id,--wrap=__gcov_init,-T,$(srcdir)/tests/coverage/counters.ld

# This object is not instrumented itself.
tests/coverage/counters.o: tests/coverage/counters.c
	$(AM_V_CC)$(MKDIR_P) $(@D)/slots && \
	$(CC) -D_GNU_SOURCE -DCOUNTERS_DIR='"$(abs_builddir)/$(@D)/slots"' \
		$(KMR_CFLAGS) $(CFLAGS) -fPIC -fvisibility=hidden -c -o $@ $<
endif
