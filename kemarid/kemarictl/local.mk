# SPDX-License-Identifier: GPL-2.0-or-later
# kemarictl; included by Makefile.am.
bin_PROGRAMS += kemarictl
kemarictl_SOURCES = kemarid/kemarictl/main.c kemarid/kemarictl/ctl.h \
	kemarid/kemarictl/check.c kemarid/kemarictl/devices.c kemarid/kemarictl/resource.c \
	kemarid/kemarictl/ctl_collect.c \
	kemarid/kemarictl/pacemaker.c kemarid/kemarictl/doctor.c kemarid/kemarictl/events.c \
	kemarid/kemarictl/doctor_node.c kemarid/kemarictl/doctor_network.c \
	kemarid/kemarictl/images.c kemarid/kemarictl/images.h \
	kemarid/kemarictl/replica.c \
	kemarid/kemarictl/import.c kemarid/kemarictl/metrics.c \
	kemarid/kemarictl/output.c kemarid/kemarictl/status.c \
	kemarid/kemarictl/verify.c kemarid/kemarictl/protect.c
kemarictl_CFLAGS = $(AM_CFLAGS) $(QB_CFLAGS) $(XML_CFLAGS) $(JANSSON_CFLAGS) \
	$(UUID_CFLAGS)
kemarictl_LDADD = $(check_libs) $(kemari_libs) $(XML_LIBS) $(JANSSON_LIBS) $(UUID_LIBS)

check_libs = kemarid/kemarictl/libkmrcheck.a
noinst_LIBRARIES += kemarid/kemarictl/libkmrcheck.a
kemarid_kemarictl_libkmrcheck_a_CFLAGS = $(AM_CFLAGS)
kemarid_kemarictl_libkmrcheck_a_SOURCES = \
	kemarid/kemarictl/check/boot_risk.c kemarid/kemarictl/check/boot_risk.h \
	kemarid/kemarictl/check/domain.c kemarid/kemarictl/check/domain.h \
	kemarid/kemarictl/check/device.c \
	kemarid/kemarictl/check/disk.c \
	kemarid/kemarictl/check/host.c \
	kemarid/kemarictl/check/libvirt.c \
	kemarid/kemarictl/check/machine.c \
	kemarid/kemarictl/check/context.h \
	kemarid/kemarictl/check/context.c \
	kemarid/kemarictl/check/disk_source.c \
	kemarid/kemarictl/check/device_map.c kemarid/kemarictl/check/device_map.h \
	kemarid/kemarictl/check/emulator.c kemarid/kemarictl/check/emulator.h \
	kemarid/kemarictl/check/edit.c kemarid/kemarictl/check/edit.h
