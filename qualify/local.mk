# SPDX-License-Identifier: GPL-2.0-or-later
# kemari-qualify, and the test workload with its client.
qualifydir = $(pkglibexecdir)
qualify_PROGRAMS = qualify/workload-client qualify/workload-init

qualify_workload_client_SOURCES = qualify/workload/client.c \
	qualify/workload/client.h \
	qualify/workload/client_blackout.c qualify/workload/client_link.c \
	qualify/workload/client_report.c qualify/workload/client_verify.c \
	qualify/workload/workload_protocol.h

qualify_workload_init_SOURCES = qualify/workload/workload.c \
	qualify/workload/workload.h qualify/workload/workload_protocol.h \
	qualify/workload/workload_boot.c qualify/workload/workload_cd.c \
	qualify/workload/workload_bulk.c \
	qualify/workload/workload_clock.c qualify/workload/workload_device.c \
	qualify/workload/workload_disk.c qualify/workload/workload_load.c \
	qualify/workload/workload_meter.c qualify/workload/workload_port.c \
	qualify/workload/workload_power.c
qualify_workload_init_CFLAGS = $(AM_CFLAGS) -pthread
qualify_workload_init_LDFLAGS = $(AM_LDFLAGS) -pthread

qualifymoduledir = $(pkgdatadir)/kemari_qualify
dist_qualifymodule_DATA = qualify/kemari_qualify/__init__.py \
	qualify/kemari_qualify/arp.py qualify/kemari_qualify/checks.py \
	qualify/kemari_qualify/cleanup.py qualify/kemari_qualify/cluster.py \
	qualify/kemari_qualify/costs.py \
	qualify/kemari_qualify/image.py qualify/kemari_qualify/ledger.py \
	qualify/kemari_qualify/main.py qualify/kemari_qualify/network.py \
	qualify/kemari_qualify/node.py qualify/kemari_qualify/overhead.py \
	qualify/kemari_qualify/plan.py qualify/kemari_qualify/plots.py \
	qualify/kemari_qualify/report.py qualify/kemari_qualify/vm.py

sbin_SCRIPTS += qualify/kemari-qualify
EXTRA_DIST += qualify/README.md qualify/kemari-qualify.in
CLEANFILES += qualify/kemari-qualify

qualify/kemari-qualify: qualify/kemari-qualify.in Makefile
	$(AM_V_GEN)$(MKDIR_P) $(@D) && \
	$(edit) -e 's|@pkgdatadir[@]|$(pkgdatadir)|' \
		-e 's|@localstatedir[@]|$(localstatedir)|' \
		$(srcdir)/qualify/kemari-qualify.in >$@.tmp && \
	chmod 755 $@.tmp && mv $@.tmp $@
