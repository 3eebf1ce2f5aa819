# SPDX-License-Identifier: GPL-2.0-or-later
# kemarid and kemarictl; included by Makefile.am.
kemari_core_sources = \
	kemarid/core/adopt.c kemarid/core/adopt.h \
	kemarid/core/ballot_timeout.c kemarid/core/ballot_timeout.h \
	kemarid/core/claim.c kemarid/core/claim.h \
	kemarid/core/command.h \
	kemarid/core/consensus.c kemarid/core/consensus.h \
	kemarid/core/consensus_peers.c kemarid/core/consensus_peers.h \
	kemarid/core/cost_meter.c kemarid/core/cost_meter.h \
	kemarid/core/disks.c kemarid/core/disks.h \
	kemarid/core/effect.h \
	kemarid/core/engine.h \
	kemarid/core/event.h \
	kemarid/core/force_quorum.c kemarid/core/force_quorum.h \
	kemarid/core/group.c kemarid/core/group.h \
	kemarid/core/guest_end.c kemarid/core/guest_end.h \
	kemarid/core/guest_fault.c kemarid/core/guest_fault.h \
	kemarid/core/guest_off.c kemarid/core/guest_off.h \
	kemarid/core/guest_shutdown.c kemarid/core/guest_shutdown.h \
	kemarid/core/health.c kemarid/core/health.h \
	kemarid/core/health_color.h \
	kemarid/core/health_verdict.h \
	kemarid/core/heartbeat.c kemarid/core/heartbeat.h \
	kemarid/core/kept_memory.c kemarid/core/kept_memory.h \
	kemarid/core/lineage.c kemarid/core/lineage.h \
	kemarid/core/liveness.c kemarid/core/liveness.h \
	kemarid/core/load.h \
	kemarid/core/memory_meter.c kemarid/core/memory_meter.h \
	kemarid/core/message.c kemarid/core/message.h \
	kemarid/core/migration.h \
	kemarid/core/move.c kemarid/core/move.h \
	kemarid/core/move_history.c kemarid/core/move_history.h \
	kemarid/core/network.c kemarid/core/network.h \
	kemarid/core/nodefence.c kemarid/core/nodefence.h \
	kemarid/core/nonpromotable.c kemarid/core/nonpromotable.h \
	kemarid/core/ocf.c kemarid/core/ocf.h \
	kemarid/core/owner.c kemarid/core/owner.h \
	kemarid/core/owner_engine.c kemarid/core/owner_engine.h \
	kemarid/core/owner_network.c kemarid/core/owner_network.h \
	kemarid/core/owner_reconcile.c kemarid/core/owner_reconcile.h \
	kemarid/core/owner_spare.c kemarid/core/owner_spare.h \
	kemarid/core/pair.c kemarid/core/pair.h \
	kemarid/core/pair_reconcile.c kemarid/core/pair_reconcile.h \
	kemarid/core/pair_step.c \
	kemarid/core/pair_timing.h \
	kemarid/core/phase.c kemarid/core/phase.h \
	kemarid/core/placement.c kemarid/core/placement.h \
	kemarid/core/postcopy.c kemarid/core/postcopy.h \
	kemarid/core/process.c kemarid/core/process.h \
	kemarid/core/promote.c kemarid/core/promote.h \
	kemarid/core/read_only.c kemarid/core/read_only.h \
	kemarid/core/reason.h \
	kemarid/core/rebalance.c kemarid/core/rebalance.h \
	kemarid/core/release.c kemarid/core/release.h \
	kemarid/core/ownership_record.c kemarid/core/ownership_record.h \
	kemarid/core/renamed_host.c kemarid/core/renamed_host.h \
	kemarid/core/replica.c kemarid/core/replica.h \
	kemarid/core/replica_boot.c kemarid/core/replica_boot.h \
	kemarid/core/replica_lifecycle.c kemarid/core/replica_lifecycle.h \
	kemarid/core/disk_reservation.c kemarid/core/disk_reservation.h \
	kemarid/core/side_health.c kemarid/core/side_health.h \
	kemarid/core/side_state.h \
	kemarid/core/spare.c kemarid/core/spare.h \
	kemarid/core/spare_state.h \
	kemarid/core/standby.c kemarid/core/standby.h \
	kemarid/core/step.c kemarid/core/step.h \
	kemarid/core/suspension.c kemarid/core/suspension.h \
	kemarid/core/sync_queue.c kemarid/core/sync_queue.h \
	kemarid/core/sync_progress.c kemarid/core/sync_progress.h \
	kemarid/core/text.c kemarid/core/text.h \
	kemarid/core/timeouts.h \
	kemarid/core/transport.h \
	kemarid/core/unprotected.c kemarid/core/unprotected.h \
	kemarid/core/verdict.c kemarid/core/verdict.h \
	kemarid/core/verify.h \
	kemarid/core/vm_state.c kemarid/core/vm_state.h \
	kemarid/core/vote_queue.c kemarid/core/vote_queue.h \
	kemarid/core/wait_kind.h \
	kemarid/core/wait_reason.c kemarid/core/wait_reason.h \
	kemarid/core/wire.c kemarid/core/wire.h \
	kemarid/core/wire_codec.h \
	kemarid/core/wire_node.c kemarid/core/wire_node.h \
	kemarid/core/wire_spare.c kemarid/core/wire_spare.h

# compiled once: for kemarid, the simulator and the unit tests
noinst_LIBRARIES += kemarid/libkmrcore.a
kemarid_libkmrcore_a_SOURCES = $(kemari_core_sources)
kemarid_libkmrcore_a_CFLAGS = $(AM_CFLAGS)

sbin_PROGRAMS += kemarid/kemarid
kemarid_kemarid_SOURCES = \
	kemarid/daemon/audit_log.c kemarid/daemon/audit_log.h \
	kemarid/daemon/base_digest.c kemarid/daemon/base_digest.h \
	kemarid/daemon/bitmap_file.c kemarid/daemon/bitmap_file.h \
	kemarid/daemon/broadcast.c kemarid/daemon/broadcast.h \
	kemarid/daemon/chronicle.c kemarid/daemon/chronicle.h \
	kemarid/daemon/client_request.c kemarid/daemon/client_request.h \
	kemarid/daemon/cluster_task.c kemarid/daemon/cluster_task.h \
	kemarid/daemon/context.h \
	kemarid/daemon/dbus_policy.c kemarid/daemon/dbus_policy.h \
	kemarid/daemon/definition_watch.c kemarid/daemon/definition_watch.h \
	kemarid/daemon/demote_stop_intent.c \
	kemarid/daemon/demote_stop_intent.h \
	kemarid/daemon/device_change.c kemarid/daemon/device_change.h \
	kemarid/daemon/disk_report.c kemarid/daemon/disk_report.h \
	kemarid/daemon/dispatch.c kemarid/daemon/dispatch.h \
	kemarid/daemon/domain_config.c kemarid/daemon/domain_config.h \
	kemarid/daemon/emulator_request.c kemarid/daemon/emulator_request.h \
	kemarid/daemon/domain_prepare.c kemarid/daemon/domain_prepare.h \
	kemarid/daemon/engine_driver.c kemarid/daemon/engine_driver.h \
	kemarid/daemon/frame_relay.c kemarid/daemon/frame_relay.h \
	kemarid/daemon/guest_agent.c kemarid/daemon/guest_agent.h \
	kemarid/daemon/guest_watch.c kemarid/daemon/guest_watch.h \
	kemarid/daemon/hardware_report.c kemarid/daemon/hardware_report.h \
	kemarid/daemon/health_query.c kemarid/daemon/health_query.h \
	kemarid/daemon/history.c kemarid/daemon/history.h \
	kemarid/daemon/history_query.c kemarid/daemon/history_query.h \
	kemarid/daemon/host_health.c kemarid/daemon/host_health.h \
	kemarid/daemon/image_notes.c kemarid/daemon/image_notes.h \
	kemarid/daemon/image_report.c kemarid/daemon/image_report.h \
	kemarid/daemon/image_rescue.c kemarid/daemon/image_rescue.h \
	kemarid/daemon/local_replica.c kemarid/daemon/local_replica.h \
	kemarid/daemon/main.c \
	kemarid/daemon/host_survey.c kemarid/daemon/host_survey.h \
	kemarid/daemon/host_survey_lookup.c kemarid/daemon/host_survey_state.h \
	kemarid/daemon/memory_keeper.c kemarid/daemon/memory_keeper.h \
	kemarid/daemon/memory_watch.c kemarid/daemon/memory_watch.h \
	kemarid/daemon/membership.c kemarid/daemon/membership.h \
	kemarid/daemon/move_request.c kemarid/daemon/move_request.h \
	kemarid/daemon/network_watch.c kemarid/daemon/network_watch.h \
	kemarid/daemon/new_uuid.c kemarid/daemon/new_uuid.h \
	kemarid/daemon/node_attrs.c kemarid/daemon/node_attrs.h \
	kemarid/daemon/node_load.c kemarid/daemon/node_load.h \
	kemarid/daemon/notify.c kemarid/daemon/notify.h \
	kemarid/daemon/nvram_watch.c kemarid/daemon/nvram_watch.h \
	kemarid/daemon/off_watch.c kemarid/daemon/off_watch.h \
	kemarid/daemon/online_verify.c kemarid/daemon/online_verify.h \
	kemarid/daemon/oom_score.c kemarid/daemon/oom_score.h \
	kemarid/daemon/overdue_fencing.c kemarid/daemon/overdue_fencing.h \
	kemarid/daemon/peer_fence.c kemarid/daemon/peer_fence.h \
	kemarid/daemon/peer_messages.c kemarid/daemon/peer_messages.h \
	kemarid/daemon/pending_request.c kemarid/daemon/pending_request.h \
	kemarid/daemon/persist.c kemarid/daemon/persist.h \
	kemarid/daemon/probe_ports.c kemarid/daemon/probe_ports.h \
	kemarid/daemon/qemu_binary.c kemarid/daemon/qemu_binary.h \
	kemarid/daemon/qemu_events.c kemarid/daemon/qemu_events.h \
	kemarid/daemon/qemu_monitor.c kemarid/daemon/qemu_monitor.h \
	kemarid/daemon/qemu_process.c kemarid/daemon/qemu_process.h \
	kemarid/daemon/quorum_request.c kemarid/daemon/quorum_request.h \
	kemarid/daemon/reader_socket.c kemarid/daemon/reader_socket.h \
	kemarid/daemon/read_only_compare.c kemarid/daemon/read_only_compare.h \
	kemarid/daemon/read_only_images.c kemarid/daemon/read_only_images.h \
	kemarid/daemon/read_only_watch.c kemarid/daemon/read_only_watch.h \
	kemarid/daemon/rebalance_request.c kemarid/daemon/rebalance_request.h \
	kemarid/daemon/replica_admin.c kemarid/daemon/replica_admin.h \
	kemarid/daemon/replica_mismatch.c kemarid/daemon/replica_mismatch.h \
	kemarid/daemon/replica_watch.c kemarid/daemon/replica_watch.h \
	kemarid/daemon/resource_action.c kemarid/daemon/resource_action.h \
	kemarid/daemon/room.c kemarid/daemon/room.h \
	kemarid/daemon/self_fence.c kemarid/daemon/self_fence.h \
	kemarid/daemon/settings.c kemarid/daemon/settings.h \
	kemarid/daemon/side_watch.c kemarid/daemon/side_watch.h \
	kemarid/daemon/standby_invite.c kemarid/daemon/standby_invite.h \
	kemarid/daemon/standby_queue.c kemarid/daemon/standby_queue.h \
	kemarid/daemon/status.c kemarid/daemon/status.h \
	kemarid/daemon/status_json.c kemarid/daemon/status_json.h \
	kemarid/daemon/storage_fence.c kemarid/daemon/storage_fence.h \
	kemarid/daemon/storage_watch.c kemarid/daemon/storage_watch.h \
	kemarid/daemon/stream_commands.c kemarid/daemon/stream_commands.h \
	kemarid/daemon/stream_setup.c kemarid/daemon/stream_setup.h \
	kemarid/daemon/verdict_watch.c kemarid/daemon/verdict_watch.h \
	kemarid/daemon/vm.c kemarid/daemon/vm.h
kemarid_kemarid_CFLAGS = $(AM_CFLAGS) $(ALL_LIB_CFLAGS)
kemarid_kemarid_LDADD = $(kemari_libs) $(CPG_LIBS) $(QUORUM_LIBS) $(CMAP_LIBS) \
	$(LIBVIRT_LIBS) $(XML_LIBS) $(JANSSON_LIBS) $(UUID_LIBS) \
	$(FENCING_LIBS) $(SYSTEMD_LIBS) $(GNUTLS_LIBS)
