# SPDX-License-Identifier: GPL-2.0-or-later
# Fencing of nodes and by the storage; included by Makefile.am.
sbin_SCRIPTS = fence/fence_kemari
EXTRA_DIST += fence/README.md fence/fence_kemari.in
CLEANFILES += fence/fence_kemari

dist_sbin_SCRIPTS = fence/kemari-reserve
plugindir = $(pkglibexecdir)
plugin_PROGRAMS = fence/nbdkit-kemari-plugin.so
fence_nbdkit_kemari_plugin_so_SOURCES = fence/nbdkit-kemari-plugin.c
fence_nbdkit_kemari_plugin_so_CFLAGS = $(AM_CFLAGS) $(NBDKIT_CFLAGS) -fPIC
fence_nbdkit_kemari_plugin_so_LDFLAGS = $(KMR_LDFLAGS:-pie=) -shared -pthread

fence/fence_kemari: fence/fence_kemari.in Makefile
	$(AM_V_GEN)$(MKDIR_P) $(@D) && \
	$(edit) $(srcdir)/fence/fence_kemari.in >$@.tmp && \
	chmod 755 $@.tmp && mv $@.tmp $@
