# SPDX-License-Identifier: GPL-2.0-or-later
# kemarid and kemarictl; included by Makefile.am after kemarid/io.mk.
kemari_core_sources = \
	kemarid/core/ocf.c kemarid/core/ocf.h \
	kemarid/core/wait_reason.c \
	kemarid/core/nonpromotable.c \
	kemarid/core/claim.c \
	kemarid/core/guest_shutdown.c \
	kemarid/core/health_color.h \
	kemarid/core/consensus.c kemarid/core/consensus.h \
	kemarid/core/consensus_peers.c kemarid/core/consensus_peers.h \
	kemarid/core/disks.c kemarid/core/disks.h \
	kemarid/core/liveness.c \
	kemarid/core/group.c kemarid/core/group.h \
	kemarid/core/health.c kemarid/core/health.h kemarid/core/health_verdict.h \
	kemarid/core/heartbeat.c kemarid/core/heartbeat.h \
	kemarid/core/process.c kemarid/core/process.h \
	kemarid/core/timeouts.h \
	kemarid/core/message.c kemarid/core/message.h \
	kemarid/core/move_history.c kemarid/core/move_history.h \
	kemarid/core/network.c kemarid/core/network.h \
	kemarid/core/nodefence.c kemarid/core/nodefence.h \
	kemarid/core/vote_queue.c kemarid/core/vote_queue.h \
	kemarid/core/owner.c \
	kemarid/core/owner_reconcile.c \
	kemarid/core/owner_engine.c \
	kemarid/core/owner_network.c \
	kemarid/core/pair.c kemarid/core/pair.h kemarid/core/pair_priv.h \
	kemarid/core/pair_step.c \
	kemarid/core/phase.c \
	kemarid/core/placement.c \
	kemarid/core/promote.c \
	kemarid/core/record.c kemarid/core/record.h \
	kemarid/core/replica.c kemarid/core/replica.h \
	kemarid/core/replica_boot.c \
	kemarid/core/replica_lifecycle.c \
	kemarid/core/reservation.c \
	kemarid/core/standby.c \
	kemarid/core/step.c \
	kemarid/core/text.c kemarid/core/text.h \
	kemarid/core/guest_fault.c kemarid/core/guest_fault.h kemarid/core/verify.h \
	kemarid/core/wire.c kemarid/core/wire.h kemarid/core/wire_codec.h

# compiled once: for kemarid, the simulator and the unit tests
noinst_LIBRARIES += kemarid/libkmrcore.a
kemarid_libkmrcore_a_SOURCES = $(kemari_core_sources)
kemarid_libkmrcore_a_CFLAGS = $(AM_CFLAGS)

sbin_PROGRAMS += kemarid/kemarid
kemarid_kemarid_SOURCES = \
	kemarid/daemon/main.c \
	kemarid/daemon/daemon.c kemarid/daemon/daemon.h \
	kemarid/daemon/attributes.c \
	kemarid/daemon/choice.c \
	kemarid/daemon/disks.c \
	kemarid/daemon/doctor.c \
	kemarid/daemon/engine.c \
	kemarid/daemon/fenced.c \
	kemarid/daemon/fencer.c \
	kemarid/daemon/group.c \
	kemarid/daemon/guest.c \
	kemarid/daemon/hardware.c \
	kemarid/daemon/health.c \
	kemarid/daemon/health.h \
	kemarid/daemon/heard.c \
	kemarid/daemon/input.c \
	kemarid/daemon/invite.c \
	kemarid/daemon/message.c \
	kemarid/daemon/mismatch.c \
	kemarid/daemon/monitor.c \
	kemarid/daemon/network.c \
	kemarid/daemon/operator.c \
	kemarid/daemon/pending.c \
	kemarid/daemon/pending.h \
	kemarid/daemon/qemu.c \
	kemarid/daemon/replica.c \
	kemarid/daemon/replica.h \
	kemarid/daemon/request.c \
	kemarid/daemon/reserve.c \
	kemarid/daemon/say.c \
	kemarid/daemon/settings.c \
	kemarid/daemon/shell.h \
	kemarid/daemon/state.c \
	kemarid/daemon/status.c \
	kemarid/daemon/verify.c \
	kemarid/daemon/vm.c \
	kemarid/daemon/wish.c \
	kemarid/daemon/xml.c
kemarid_kemarid_CFLAGS = $(AM_CFLAGS) $(ALL_LIB_CFLAGS)
kemarid_kemarid_LDADD = $(kemari_libs) $(CPG_LIBS) $(QUORUM_LIBS) $(CMAP_LIBS) \
	$(LIBVIRT_LIBS) $(XML_LIBS) $(JANSSON_LIBS) $(UUID_LIBS) \
	$(FENCING_LIBS) $(SYSTEMD_LIBS)
