# SPDX-License-Identifier: GPL-2.0-or-later
# The adapters to the outside, compiled once; included by Makefile.am.
noinst_LIBRARIES += kemarid/libkmrio.a
kemarid_libkmrio_a_CFLAGS = $(AM_CFLAGS) $(ALL_LIB_CFLAGS)
kemarid_libkmrio_a_SOURCES = \
	kemarid/cluster/attr.c kemarid/cluster/attr.h \
	kemarid/cluster/attrwatch.c kemarid/cluster/attrwatch.h \
	kemarid/cluster/cmap.c kemarid/cluster/cmap.h \
	kemarid/cluster/cpg.c kemarid/cluster/cpg.h \
	kemarid/cluster/udp_channel.c kemarid/cluster/udp_channel.h \
	kemarid/cluster/fencer_compat.h \
	kemarid/cluster/fencewatch.c kemarid/cluster/fencewatch.h \
	kemarid/cluster/mtu.c kemarid/cluster/mtu.h \
	kemarid/cluster/quorum.c kemarid/cluster/quorum.h \
	kemarid/cluster/hmac.c kemarid/cluster/hmac.h \
	kemarid/common/child.c kemarid/common/child.h \
	kemarid/common/clock.h \
	kemarid/common/config.c kemarid/common/config.h \
	kemarid/common/file.c kemarid/common/file.h \
	kemarid/common/health_limits.c kemarid/common/health_limits.h \
	kemarid/common/ipc.c kemarid/common/ipc.h \
	kemarid/common/ipc_wire.h \
	kemarid/common/ipc_async.c kemarid/common/ipc_async.h \
	kemarid/common/log.c kemarid/common/log.h \
	kemarid/common/loop.c kemarid/common/loop.h \
	kemarid/common/proc.c kemarid/common/proc.h \
	kemarid/common/safepath.c kemarid/common/safepath.h \
	kemarid/hypervisor/bridge.c kemarid/hypervisor/bridge.h \
	kemarid/hypervisor/devices.c kemarid/hypervisor/devices.h \
	kemarid/hypervisor/domfiles.c kemarid/hypervisor/domfiles.h \
	kemarid/hypervisor/domxml.c kemarid/hypervisor/domxml.h \
	kemarid/hypervisor/domxml_derive.c \
	kemarid/hypervisor/domxml_disks.c kemarid/hypervisor/domxml_disks.h \
	kemarid/hypervisor/qmp_client.c kemarid/hypervisor/qmp_client.h \
	kemarid/hypervisor/qmp.c kemarid/hypervisor/qmp.h \
	kemarid/hypervisor/qomwalk.c kemarid/hypervisor/qomwalk.h \
	kemarid/hypervisor/streamkey.c kemarid/hypervisor/streamkey.h \
	kemarid/hypervisor/taps.c kemarid/hypervisor/taps.h \
	kemarid/hypervisor/hw_usage.c kemarid/hypervisor/hw_usage.h \
	kemarid/hypervisor/virt.c kemarid/hypervisor/virt.h \
	kemarid/hypervisor/virt_loop.c kemarid/hypervisor/virt_loop.h \
	kemarid/hypervisor/virt_priv.h \
	kemarid/hypervisor/virt_worker.c \
	kemarid/hypervisor/xmltree.c kemarid/hypervisor/xmltree.h \
	kemarid/state/eventlog.c kemarid/state/eventlog.h \
	kemarid/state/recorder.c kemarid/state/recorder.h \
	kemarid/state/replicajson.c kemarid/state/replicajson.h \
	kemarid/state/statefile.c kemarid/state/statefile.h \
	kemarid/state/stateformat.c kemarid/state/stateformat.h \
	kemarid/storage/image.c kemarid/storage/image.h \
	kemarid/storage/imagewatch.c kemarid/storage/imagewatch.h \
	kemarid/storage/qcow2.c kemarid/storage/qcow2.h \
	kemarid/storage/shareddisk.c kemarid/storage/shareddisk.h \
	kemarid/storage/sharedfs.c kemarid/storage/sharedfs.h

# Each program adds the libraries of the adapters that it uses.
kemari_libs = kemarid/libkmrio.a kemarid/libkmrcore.a $(QB_LIBS) $(GLIB_LIBS) \
	-lpthread
