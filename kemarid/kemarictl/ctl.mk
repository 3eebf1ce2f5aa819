# SPDX-License-Identifier: GPL-2.0-or-later
# kemarictl; included by Makefile.am after io.mk.
bin_PROGRAMS += kemarictl
kemarictl_SOURCES = kemarid/kemarictl/kemarictl.c kemarid/kemarictl/ctl.h \
	kemarid/kemarictl/ctl_check.c kemarid/kemarictl/ctl_devices.c kemarid/kemarictl/ctl_local.c \
	kemarid/kemarictl/ctl_collect.c \
	kemarid/kemarictl/ctl_cluster.c kemarid/kemarictl/ctl_doctor.c kemarid/kemarictl/ctl_events.c \
	kemarid/kemarictl/ctl_examine.c kemarid/kemarictl/ctl_network.c \
	kemarid/kemarictl/ctl_images.c kemarid/kemarictl/ctl_images.h \
	kemarid/kemarictl/ctl_replica.c \
	kemarid/kemarictl/ctl_import.c kemarid/kemarictl/ctl_metrics.c \
	kemarid/kemarictl/ctl_show.c kemarid/kemarictl/ctl_status.c \
	kemarid/kemarictl/ctl_verify.c kemarid/kemarictl/ctl_wait.c
kemarictl_CFLAGS = $(AM_CFLAGS) $(QB_CFLAGS) $(XML_CFLAGS) $(JANSSON_CFLAGS) \
	$(UUID_CFLAGS)
kemarictl_LDADD = $(kemari_libs) $(XML_LIBS) $(JANSSON_LIBS) $(UUID_LIBS)
