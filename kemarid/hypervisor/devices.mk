# SPDX-License-Identifier: GPL-2.0-or-later
# The device table, for kemarid and kemarictl; included by Makefile.am.
EXTRA_DIST += kemarid/hypervisor/devices.table kemarid/hypervisor/devices.awk
BUILT_SOURCES += kemarid/devices_table.inc
CLEANFILES += kemarid/devices_table.inc

kemarid/devices_table.inc: $(srcdir)/kemarid/hypervisor/devices.table \
		$(srcdir)/kemarid/hypervisor/devices.awk
	$(AM_V_GEN)$(MKDIR_P) $(@D) && \
	$(AWK) -f $(srcdir)/kemarid/hypervisor/devices.awk \
		$(srcdir)/kemarid/hypervisor/devices.table >$@-t && mv $@-t $@
