# SPDX-License-Identifier: GPL-2.0-or-later
# The C unit tests. A program's source file has the program's name.

EXTRA_DIST += tests/unit/README.md tests/unit/libvirt-sandbox \
	tests/unit/loop_help.h tests/unit/test_adapters.py \
	tests/unit/test_cpg.sh tests/unit/test_devices.sh \
	tests/unit/test_fencewatch.sh tests/unit/test_make_check.py \
	tests/unit/test_virt.sh
TESTS += tests/unit/test_devices.sh

noinst_PROGRAMS += tests/unit/ctl_server
tests_unit_ctl_server_LDADD = $(kemari_libs) $(JANSSON_LIBS)

if HAVE_CMOCKA
# These tests run on the simulated cluster.
scenario_tests = \
	tests/unit/test_actions \
	tests/unit/test_disks \
	tests/unit/test_guest_end \
	tests/unit/test_guest_fault \
	tests/unit/test_handover \
	tests/unit/test_heartbeat_loss \
	tests/unit/test_kept_memory \
	tests/unit/test_lineage \
	tests/unit/test_network \
	tests/unit/test_nonpromotable \
	tests/unit/test_postcopy \
	tests/unit/test_pair \
	tests/unit/test_placement \
	tests/unit/test_recovery \
	tests/unit/test_refused_node \
	tests/unit/test_side_health \
	tests/unit/test_spare \
	tests/unit/test_suspension \
	tests/unit/test_sync_restart \
	tests/unit/test_voters

unit_tests = \
	$(scenario_tests) \
	tests/unit/test_attr \
	tests/unit/test_attrwatch \
	tests/unit/test_ballot_timeout \
	tests/unit/test_base_digest \
	tests/unit/test_check \
	tests/unit/test_child \
	tests/unit/test_config \
	tests/unit/test_config_docs \
	tests/unit/test_cost_meter \
	tests/unit/test_cost_model \
	tests/unit/test_crash \
	tests/unit/test_devices \
	tests/unit/test_udp_channel \
	tests/unit/test_domain \
	tests/unit/test_domxml \
	tests/unit/test_dump_limit \
	tests/unit/test_eventlog \
	tests/unit/test_events \
	tests/unit/test_health_random \
	tests/unit/test_group \
	tests/unit/test_health \
	tests/unit/test_image \
	tests/unit/test_info \
	tests/unit/test_process \
	tests/unit/test_links \
	tests/unit/test_loop \
	tests/unit/test_memory_meter \
	tests/unit/test_mismatch \
	tests/unit/test_move_history \
	tests/unit/test_nodefence \
	tests/unit/test_pathprobe \
	tests/unit/test_qmp \
	tests/unit/test_qomwalk \
	tests/unit/test_read_only \
	tests/unit/test_reason \
	tests/unit/test_replica \
	tests/unit/test_sampling \
	tests/unit/test_shared_storage \
	tests/unit/test_state \
	tests/unit/test_stream_address \
	tests/unit/test_streamkey \
	tests/unit/test_sync_progress \
	tests/unit/test_terminal \
	tests/unit/test_virt_loop \
	tests/unit/test_wire
check_PROGRAMS += $(unit_tests)
TESTS += $(unit_tests) tests/unit/test_hw_usage

# test_adapters.py runs these programs as root.
noinst_PROGRAMS += \
	tests/unit/test_cpg \
	tests/unit/test_fencewatch \
	tests/unit/test_qmp_client \
	tests/unit/test_taps \
	tests/unit/test_hw_usage \
	tests/unit/test_virt

check_LIBRARIES = tests/sim/libscenario.a
tests_sim_libscenario_a_SOURCES = tests/sim/scenario.c tests/sim/scenario.h

scenario_libs = tests/sim/libscenario.a $(sim_libs) $(CMOCKA_LIBS)
tests_unit_test_actions_LDADD = $(scenario_libs)
tests_unit_test_disks_LDADD = $(scenario_libs)
tests_unit_test_guest_end_LDADD = $(scenario_libs)
tests_unit_test_guest_fault_LDADD = $(scenario_libs)
tests_unit_test_handover_LDADD = $(scenario_libs)
tests_unit_test_heartbeat_loss_LDADD = $(scenario_libs)
tests_unit_test_kept_memory_LDADD = $(scenario_libs)
tests_unit_test_lineage_LDADD = $(scenario_libs)
tests_unit_test_network_LDADD = $(scenario_libs) $(kemari_libs)
tests_unit_test_nonpromotable_LDADD = $(scenario_libs)
tests_unit_test_postcopy_LDADD = $(scenario_libs)
tests_unit_test_pair_LDADD = $(scenario_libs)
tests_unit_test_placement_LDADD = $(scenario_libs)
tests_unit_test_recovery_LDADD = $(scenario_libs)
tests_unit_test_refused_node_LDADD = $(scenario_libs)
tests_unit_test_side_health_LDADD = $(scenario_libs)
tests_unit_test_spare_LDADD = $(scenario_libs)
tests_unit_test_suspension_LDADD = $(scenario_libs)
tests_unit_test_sync_restart_LDADD = $(scenario_libs)
tests_unit_test_voters_LDADD = $(scenario_libs)

core_test_libs = kemarid/libkmrcore.a $(CMOCKA_LIBS)
tests_unit_test_ballot_timeout_LDADD = $(core_test_libs)
tests_unit_test_cost_meter_LDADD = $(core_test_libs)
tests_unit_test_health_random_LDADD = $(core_test_libs)
tests_unit_test_group_LDADD = $(core_test_libs)
tests_unit_test_health_LDADD = $(core_test_libs)
tests_unit_test_process_LDADD = $(core_test_libs)
tests_unit_test_move_history_LDADD = $(core_test_libs)
tests_unit_test_nodefence_LDADD = $(core_test_libs)
tests_unit_test_reason_LDADD = $(core_test_libs)
tests_unit_test_replica_LDADD = $(core_test_libs)
tests_unit_test_sync_progress_LDADD = $(core_test_libs)
tests_unit_test_wire_LDADD = $(core_test_libs)

io_test_libs = $(kemari_libs) $(CPG_LIBS) $(QUORUM_LIBS) $(CMAP_LIBS) \
	$(LIBVIRT_LIBS) $(XML_LIBS) $(JANSSON_LIBS) $(UUID_LIBS) \
	$(FENCING_LIBS) $(GNUTLS_LIBS) $(CMOCKA_LIBS)
tests_unit_test_attr_LDADD = $(io_test_libs)
tests_unit_test_attrwatch_LDADD = $(io_test_libs)
tests_unit_test_base_digest_LDADD = $(io_test_libs)
tests_unit_test_check_LDADD = $(check_libs) $(io_test_libs)
tests_unit_test_child_LDADD = $(io_test_libs)
tests_unit_test_config_LDADD = $(io_test_libs)
tests_unit_test_config_docs_LDADD = $(io_test_libs)
tests_unit_test_cost_model_LDADD = $(io_test_libs) -lm
tests_unit_test_cpg_LDADD = $(io_test_libs)
tests_unit_test_crash_LDADD = $(io_test_libs)
tests_unit_test_devices_LDADD = $(io_test_libs)
tests_unit_test_udp_channel_LDADD = $(io_test_libs)
tests_unit_test_domain_LDADD = $(check_libs) $(io_test_libs)
tests_unit_test_domxml_LDADD = $(io_test_libs)
tests_unit_test_dump_limit_LDADD = $(io_test_libs)
tests_unit_test_eventlog_LDADD = $(io_test_libs)
tests_unit_test_events_LDADD = $(check_libs) $(io_test_libs)
tests_unit_test_fencewatch_LDADD = $(io_test_libs)
tests_unit_test_image_LDADD = $(io_test_libs)
tests_unit_test_info_LDADD = $(io_test_libs)
tests_unit_test_links_LDADD = $(io_test_libs)
tests_unit_test_loop_LDADD = $(io_test_libs)
tests_unit_test_mismatch_LDADD = $(io_test_libs)
tests_unit_test_pathprobe_LDADD = $(io_test_libs)
tests_unit_test_qmp_client_LDADD = $(io_test_libs)
tests_unit_test_memory_meter_LDADD = $(io_test_libs)
tests_unit_test_qmp_LDADD = $(io_test_libs)
tests_unit_test_qomwalk_LDADD = $(io_test_libs)
tests_unit_test_read_only_LDADD = $(io_test_libs)
tests_unit_test_sampling_LDADD = $(io_test_libs)
tests_unit_test_shared_storage_LDADD = $(io_test_libs)
tests_unit_test_state_LDADD = $(io_test_libs)
tests_unit_test_stream_address_LDADD = $(io_test_libs)
tests_unit_test_streamkey_LDADD = $(io_test_libs)
tests_unit_test_taps_LDADD = $(io_test_libs)
tests_unit_test_terminal_LDADD = $(io_test_libs)
tests_unit_test_hw_usage_LDADD = $(io_test_libs)
tests_unit_test_virt_LDADD = $(check_libs) $(io_test_libs)
tests_unit_test_virt_loop_LDADD = $(io_test_libs)

fast_clock = tests/unit/fast_clock.c tests/unit/fast_clock.h
fast_clock_ldflags = -Wl,--wrap=clock_gettime,--wrap=timerfd_settime
tests_unit_test_attr_SOURCES = tests/unit/test_attr.c $(fast_clock)
tests_unit_test_attr_LDFLAGS = $(AM_LDFLAGS) $(fast_clock_ldflags)
tests_unit_test_attrwatch_SOURCES = tests/unit/test_attrwatch.c $(fast_clock)
tests_unit_test_attrwatch_LDFLAGS = $(AM_LDFLAGS) $(fast_clock_ldflags)
tests_unit_test_base_digest_SOURCES = tests/unit/test_base_digest.c \
	kemarid/daemon/base_digest.c $(fast_clock)
tests_unit_test_base_digest_LDFLAGS = $(AM_LDFLAGS) $(fast_clock_ldflags)

tests_unit_test_config_docs_CFLAGS = $(AM_CFLAGS) \
	-DTOP_SRCDIR='"$(abs_top_srcdir)"'
tests_unit_test_info_CFLAGS = $(tests_unit_test_config_docs_CFLAGS)
tests_unit_test_dump_limit_SOURCES = tests/unit/test_dump_limit.c \
	kemarid/daemon/guest_agent.c kemarid/daemon/guest_watch.c
tests_unit_test_events_SOURCES = tests/unit/test_events.c \
	kemarid/kemarictl/monitor/incident.c kemarid/kemarictl/monitor/incident_json.c \
	kemarid/kemarictl/monitor/incident_phases.c \
	kemarid/kemarictl/monitor/availability.c \
	kemarid/kemarictl/monitor/notification.c \
	kemarid/kemarictl/util/timestamp.c
tests_unit_test_cost_model_SOURCES = tests/unit/test_cost_model.c \
	kemarid/kemarictl/estimate/cost_model.c
tests_unit_test_sampling_SOURCES = tests/unit/test_sampling.c \
	kemarid/kemarictl/estimate/dialogs.c \
	kemarid/kemarictl/estimate/ram_sample.c
tests_unit_test_terminal_SOURCES = tests/unit/test_terminal.c \
	kemarid/kemarictl/util/progress.c kemarid/kemarictl/util/terminal.c \
	kemarid/kemarictl/util/wrap.c
tests_unit_test_terminal_LDFLAGS = $(AM_LDFLAGS) -Wl,--wrap=clock_gettime
tests_unit_test_pathprobe_LDFLAGS = $(AM_LDFLAGS) \
	-Wl,--wrap=kmr_file_read,--wrap=pread
tests_unit_test_state_SOURCES = tests/unit/test_state.c \
	kemarid/daemon/persist.c
tests_unit_test_state_LDFLAGS = $(AM_LDFLAGS) -Wl,--wrap=fsync
tests_unit_test_read_only_SOURCES = tests/unit/test_read_only.c \
	kemarid/daemon/read_only_compare.c
tests_unit_test_mismatch_SOURCES = tests/unit/test_mismatch.c \
	kemarid/daemon/replica_mismatch.c kemarid/daemon/new_uuid.c
tests_unit_test_mismatch_LDFLAGS = $(AM_LDFLAGS) -Wl,--wrap=kmr_statefile_write
endif
