# SPDX-License-Identifier: GPL-2.0-or-later
# Tests of kemarid/io. The two .sh run against a real libvirtd and a real
# fencer, each in namespaces of its own (77: not possible here).

EXTRA_DIST += tests/unit/libvirt-sandbox tests/unit/test_virt.sh \
	tests/unit/test_fencewatch.sh tests/unit/test_cpg.sh \
	tests/unit/test_kemarictl.sh tests/unit/test_devices.sh \
	tests/unit/store.py tests/unit/test_store.sh \
	tests/unit/own_folders.sh tests/unit/test_silent.sh \
	tests/unit/test_unread.sh tests/unit/test_unsaved.sh
TESTS += tests/unit/test_devices.sh tests/unit/test_silent.sh \
	tests/unit/test_unread.sh tests/unit/test_unsaved.sh

if HAVE_CMOCKA
io_test_libs = $(kemari_libs) $(CPG_LIBS) \
	$(QUORUM_LIBS) $(CMAP_LIBS) $(LIBVIRT_LIBS) $(XML_LIBS) \
	$(JANSSON_LIBS) $(UUID_LIBS) $(FENCING_LIBS) $(CMOCKA_LIBS) -lpthread
io_test_cflags = $(AM_CFLAGS) $(ALL_LIB_CFLAGS) $(CMOCKA_CFLAGS)

check_PROGRAMS += tests/unit/test_attr
tests_unit_test_attr_SOURCES = tests/unit/test_attr.c tests/unit/loop_help.h
tests_unit_test_attr_CFLAGS = $(io_test_cflags)
tests_unit_test_attr_LDADD = $(io_test_libs)

check_PROGRAMS += tests/unit/test_attrwatch
tests_unit_test_attrwatch_SOURCES = tests/unit/test_attrwatch.c \
	tests/unit/loop_help.h
tests_unit_test_attrwatch_CFLAGS = $(io_test_cflags)
tests_unit_test_attrwatch_LDADD = $(io_test_libs)
TESTS += tests/unit/test_attrwatch

check_PROGRAMS += tests/unit/test_uses
tests_unit_test_uses_SOURCES = tests/unit/test_uses.c
tests_unit_test_uses_CFLAGS = $(AM_CFLAGS) $(CMOCKA_CFLAGS)
tests_unit_test_uses_LDADD = $(kemari_libs) $(CMOCKA_LIBS)
TESTS += tests/unit/test_uses

check_PROGRAMS += tests/unit/test_shared
tests_unit_test_shared_SOURCES = tests/unit/test_shared.c
tests_unit_test_shared_CFLAGS = $(AM_CFLAGS) $(CMOCKA_CFLAGS)
tests_unit_test_shared_LDADD = $(kemari_libs) $(CMOCKA_LIBS)
TESTS += tests/unit/test_shared

check_PROGRAMS += tests/unit/test_monitor
tests_unit_test_monitor_SOURCES = tests/unit/test_monitor.c tests/unit/loop_help.h
tests_unit_test_monitor_CFLAGS = $(io_test_cflags)
tests_unit_test_monitor_LDADD = $(io_test_libs)
TESTS += tests/unit/test_monitor

check_PROGRAMS += tests/unit/test_image
tests_unit_test_image_SOURCES = tests/unit/test_image.c
tests_unit_test_image_CFLAGS = $(io_test_cflags)
tests_unit_test_image_LDADD = $(io_test_libs)
TESTS += tests/unit/test_image

check_PROGRAMS += tests/unit/test_streamkey
tests_unit_test_streamkey_SOURCES = tests/unit/test_streamkey.c
tests_unit_test_streamkey_CFLAGS = $(io_test_cflags)
tests_unit_test_streamkey_LDADD = $(io_test_libs)
TESTS += tests/unit/test_streamkey

check_PROGRAMS += tests/unit/test_loop
tests_unit_test_loop_SOURCES = tests/unit/test_loop.c tests/unit/loop_help.h
tests_unit_test_loop_CFLAGS = $(io_test_cflags)
tests_unit_test_loop_LDADD = $(io_test_libs)
TESTS += tests/unit/test_loop

check_PROGRAMS += tests/unit/test_child
tests_unit_test_child_SOURCES = tests/unit/test_child.c tests/unit/loop_help.h
tests_unit_test_child_CFLAGS = $(io_test_cflags)
tests_unit_test_child_LDADD = $(io_test_libs)

check_PROGRAMS += tests/unit/test_devices
tests_unit_test_devices_SOURCES = tests/unit/test_devices.c
tests_unit_test_devices_CFLAGS = $(io_test_cflags)
tests_unit_test_devices_LDADD = $(io_test_libs)
TESTS += tests/unit/test_devices

check_PROGRAMS += tests/unit/test_qomwalk
tests_unit_test_qomwalk_SOURCES = tests/unit/test_qomwalk.c
tests_unit_test_qomwalk_CFLAGS = $(io_test_cflags)
tests_unit_test_qomwalk_LDADD = $(io_test_libs)
TESTS += tests/unit/test_qomwalk

check_PROGRAMS += tests/unit/test_domxml
tests_unit_test_domxml_SOURCES = tests/unit/test_domxml.c tests/unit/loop_help.h
tests_unit_test_domxml_CFLAGS = $(io_test_cflags)
tests_unit_test_domxml_LDADD = $(io_test_libs)

check_PROGRAMS += tests/unit/test_check
tests_unit_test_check_SOURCES = tests/unit/test_check.c tests/unit/loop_help.h
tests_unit_test_check_CFLAGS = $(io_test_cflags)
tests_unit_test_check_LDADD = $(io_test_libs)
TESTS += tests/unit/test_check

check_PROGRAMS += tests/unit/test_qmp
tests_unit_test_qmp_SOURCES = tests/unit/test_qmp.c tests/unit/loop_help.h
tests_unit_test_qmp_CFLAGS = $(io_test_cflags)
tests_unit_test_qmp_LDADD = $(io_test_libs)

check_PROGRAMS += tests/unit/test_taps
tests_unit_test_taps_SOURCES = tests/unit/test_taps.c tests/unit/loop_help.h
tests_unit_test_taps_CFLAGS = $(io_test_cflags)
tests_unit_test_taps_LDADD = $(io_test_libs)

check_PROGRAMS += tests/unit/test_virt_loop
tests_unit_test_virt_loop_SOURCES = tests/unit/test_virt_loop.c tests/unit/loop_help.h
tests_unit_test_virt_loop_CFLAGS = $(io_test_cflags)
tests_unit_test_virt_loop_LDADD = $(io_test_libs)

check_PROGRAMS += tests/unit/test_virt
tests_unit_test_virt_SOURCES = tests/unit/test_virt.c tests/unit/loop_help.h
tests_unit_test_virt_CFLAGS = $(io_test_cflags)
tests_unit_test_virt_LDADD = $(io_test_libs)

check_PROGRAMS += tests/unit/test_fencewatch
tests_unit_test_fencewatch_SOURCES = tests/unit/test_fencewatch.c tests/unit/loop_help.h
tests_unit_test_fencewatch_CFLAGS = $(io_test_cflags)
tests_unit_test_fencewatch_LDADD = $(io_test_libs)

check_PROGRAMS += tests/unit/test_cpg
tests_unit_test_cpg_SOURCES = tests/unit/test_cpg.c tests/unit/loop_help.h
tests_unit_test_cpg_CFLAGS = $(io_test_cflags)
tests_unit_test_cpg_LDADD = $(kemari_libs) $(FENCING_LIBS) $(CPG_LIBS) $(QUORUM_LIBS) $(CMAP_LIBS) \
	$(CMOCKA_LIBS)

check_PROGRAMS += tests/unit/test_direct
tests_unit_test_direct_SOURCES = tests/unit/test_direct.c \
	tests/unit/loop_help.h
tests_unit_test_direct_CFLAGS = $(io_test_cflags)
tests_unit_test_direct_LDADD = $(kemari_libs) $(FENCING_LIBS) $(CMOCKA_LIBS)
TESTS += tests/unit/test_direct

check_PROGRAMS += tests/unit/test_nodefence
tests_unit_test_nodefence_SOURCES = tests/unit/test_nodefence.c
tests_unit_test_nodefence_CFLAGS = $(AM_CFLAGS) $(CMOCKA_CFLAGS)
tests_unit_test_nodefence_LDADD = kemarid/libkmrcore.a $(CMOCKA_LIBS)
TESTS += tests/unit/test_nodefence

check_PROGRAMS += tests/unit/test_config
tests_unit_test_config_SOURCES = tests/unit/test_config.c
tests_unit_test_config_CFLAGS = $(AM_CFLAGS) $(CMOCKA_CFLAGS) \
	-DEXAMPLE='"$(abs_top_srcdir)/cluster-configs/kemari.conf"'
tests_unit_test_config_LDADD = $(kemari_libs) $(CMOCKA_LIBS)
TESTS += tests/unit/test_config

check_PROGRAMS += tests/unit/test_health
tests_unit_test_health_SOURCES = tests/unit/test_health.c
tests_unit_test_health_CFLAGS = $(AM_CFLAGS) $(CMOCKA_CFLAGS)
tests_unit_test_health_LDADD = kemarid/libkmrcore.a $(CMOCKA_LIBS)
TESTS += tests/unit/test_health

check_PROGRAMS += tests/unit/test_moves
tests_unit_test_moves_SOURCES = tests/unit/test_moves.c
tests_unit_test_moves_CFLAGS = $(AM_CFLAGS) $(CMOCKA_CFLAGS)
tests_unit_test_moves_LDADD = kemarid/libkmrcore.a $(CMOCKA_LIBS)
TESTS += tests/unit/test_moves

check_PROGRAMS += tests/unit/test_flapping
tests_unit_test_flapping_SOURCES = tests/unit/test_flapping.c
tests_unit_test_flapping_CFLAGS = $(AM_CFLAGS) $(CMOCKA_CFLAGS)
tests_unit_test_flapping_LDADD = kemarid/libkmrcore.a $(CMOCKA_LIBS)
TESTS += tests/unit/test_flapping

check_PROGRAMS += tests/unit/test_missed
tests_unit_test_missed_SOURCES = tests/unit/test_missed.c tests/unit/cluster.c \
	tests/unit/cluster.h
tests_unit_test_missed_CFLAGS = $(AM_CFLAGS) $(CMOCKA_CFLAGS)
tests_unit_test_missed_LDADD = kemarid/libkmrcore.a $(CMOCKA_LIBS)
TESTS += tests/unit/test_missed

check_PROGRAMS += tests/unit/test_disks
tests_unit_test_disks_SOURCES = tests/unit/test_disks.c tests/unit/cluster.c \
	tests/unit/cluster.h
tests_unit_test_disks_CFLAGS = $(AM_CFLAGS) $(CMOCKA_CFLAGS)
tests_unit_test_disks_LDADD = kemarid/libkmrcore.a $(CMOCKA_LIBS)
TESTS += tests/unit/test_disks tests/unit/test_store.sh

check_PROGRAMS += tests/unit/test_network
tests_unit_test_network_SOURCES = tests/unit/test_network.c \
	tests/unit/cluster.c tests/unit/cluster.h
tests_unit_test_network_CFLAGS = $(AM_CFLAGS) $(CMOCKA_CFLAGS)
tests_unit_test_network_LDADD = $(kemari_libs) $(CMOCKA_LIBS)
TESTS += tests/unit/test_network

check_PROGRAMS += tests/unit/test_place
tests_unit_test_place_SOURCES = tests/unit/test_place.c tests/unit/cluster.c \
	tests/unit/cluster.h
tests_unit_test_place_CFLAGS = $(AM_CFLAGS) $(CMOCKA_CFLAGS)
tests_unit_test_place_LDADD = kemarid/libkmrcore.a $(CMOCKA_LIBS)
TESTS += tests/unit/test_place

check_PROGRAMS += tests/unit/test_life
tests_unit_test_life_SOURCES = tests/unit/test_life.c
tests_unit_test_life_CFLAGS = $(AM_CFLAGS) $(CMOCKA_CFLAGS)
tests_unit_test_life_LDADD = kemarid/libkmrcore.a $(CMOCKA_LIBS)
TESTS += tests/unit/test_life

check_PROGRAMS += tests/unit/test_group
tests_unit_test_group_SOURCES = tests/unit/test_group.c
tests_unit_test_group_CFLAGS = $(AM_CFLAGS) $(CMOCKA_CFLAGS)
tests_unit_test_group_LDADD = kemarid/libkmrcore.a $(CMOCKA_LIBS)
TESTS += tests/unit/test_group

check_PROGRAMS += tests/unit/test_trouble
tests_unit_test_trouble_SOURCES = tests/unit/test_trouble.c \
	tests/unit/cluster.c tests/unit/cluster.h
tests_unit_test_trouble_CFLAGS = $(AM_CFLAGS) $(CMOCKA_CFLAGS)
tests_unit_test_trouble_LDADD = kemarid/libkmrcore.a $(CMOCKA_LIBS)
TESTS += tests/unit/test_trouble

check_PROGRAMS += tests/unit/test_alone tests/unit/test_orders \
	tests/unit/test_pair tests/unit/test_people tests/unit/test_wire
tests_unit_test_orders_SOURCES = tests/unit/test_orders.c \
	tests/unit/cluster.c tests/unit/cluster.h
tests_unit_test_orders_CFLAGS = $(AM_CFLAGS) $(CMOCKA_CFLAGS)
tests_unit_test_orders_LDADD = kemarid/libkmrcore.a $(CMOCKA_LIBS)
tests_unit_test_alone_SOURCES = tests/unit/test_alone.c tests/unit/cluster.c \
	tests/unit/cluster.h
tests_unit_test_alone_CFLAGS = $(AM_CFLAGS) $(CMOCKA_CFLAGS)
tests_unit_test_alone_LDADD = kemarid/libkmrcore.a $(CMOCKA_LIBS)
tests_unit_test_pair_SOURCES = tests/unit/test_pair.c tests/unit/cluster.c \
	tests/unit/cluster.h
tests_unit_test_pair_CFLAGS = $(AM_CFLAGS) $(CMOCKA_CFLAGS)
tests_unit_test_pair_LDADD = kemarid/libkmrcore.a $(CMOCKA_LIBS)
tests_unit_test_people_SOURCES = tests/unit/test_people.c \
	tests/unit/cluster.c tests/unit/cluster.h
tests_unit_test_people_CFLAGS = $(AM_CFLAGS) $(CMOCKA_CFLAGS)
tests_unit_test_people_LDADD = kemarid/libkmrcore.a $(CMOCKA_LIBS)
tests_unit_test_wire_SOURCES = tests/unit/test_wire.c
tests_unit_test_wire_CFLAGS = $(AM_CFLAGS) $(CMOCKA_CFLAGS)
tests_unit_test_wire_LDADD = kemarid/libkmrcore.a $(CMOCKA_LIBS)

TESTS += tests/unit/test_alone tests/unit/test_orders tests/unit/test_pair \
	tests/unit/test_people tests/unit/test_wire
TESTS += tests/unit/test_cpg.sh tests/unit/test_attr tests/unit/test_child tests/unit/test_domxml \
	tests/unit/test_qmp tests/unit/test_taps tests/unit/test_virt_loop \
	tests/unit/test_virt.sh tests/unit/test_fencewatch.sh
endif

check_PROGRAMS += tests/unit/ctl_server
tests_unit_ctl_server_SOURCES = tests/unit/ctl_server.c
tests_unit_ctl_server_CFLAGS = $(AM_CFLAGS) $(QB_CFLAGS)
tests_unit_ctl_server_LDADD = $(kemari_libs)
TESTS += tests/unit/test_kemarictl.sh

check_PROGRAMS += tests/unit/test_events
tests_unit_test_events_SOURCES = tests/unit/test_events.c \
	kemarid/kemarictl/ctl_events.c kemarid/kemarictl/ctl.h
tests_unit_test_events_CFLAGS = $(AM_CFLAGS) $(JANSSON_CFLAGS) $(CMOCKA_CFLAGS)
tests_unit_test_events_LDADD = $(JANSSON_LIBS) $(CMOCKA_LIBS)
TESTS += tests/unit/test_events

check_PROGRAMS += tests/unit/test_eventlog
tests_unit_test_eventlog_SOURCES = tests/unit/test_eventlog.c
tests_unit_test_eventlog_CFLAGS = $(AM_CFLAGS) $(JANSSON_CFLAGS) \
	$(CMOCKA_CFLAGS)
tests_unit_test_eventlog_LDADD = $(kemari_libs) $(JANSSON_LIBS) $(CMOCKA_LIBS)
TESTS += tests/unit/test_eventlog
