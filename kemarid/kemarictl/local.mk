# SPDX-License-Identifier: GPL-2.0-or-later
# kemarictl; included by Makefile.am after io.mk.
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
kemarictl_LDADD = $(kemari_libs) $(XML_LIBS) $(JANSSON_LIBS) $(UUID_LIBS)
