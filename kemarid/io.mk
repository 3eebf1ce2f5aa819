# SPDX-License-Identifier: GPL-2.0-or-later
# The adapters to the outside, compiled once; included by Makefile.am.
noinst_LIBRARIES += kemarid/libkmrio.a
kemarid_libkmrio_a_CFLAGS = $(AM_CFLAGS) $(ALL_LIB_CFLAGS)
kemarid_libkmrio_a_SOURCES = \
	kemarid/io/attr.c kemarid/io/attr.h \
	kemarid/io/attrwatch.c kemarid/io/attrwatch.h \
	kemarid/io/bootrisk.c kemarid/io/bootrisk.h \
	kemarid/io/bridge.c kemarid/io/bridge.h \
	kemarid/io/check.c kemarid/io/check.h \
	kemarid/io/check_device.c \
	kemarid/io/check_disk.c \
	kemarid/io/check_host.c \
	kemarid/io/check_libvirt.c \
	kemarid/io/check_machine.c \
	kemarid/io/check_priv.h \
	kemarid/io/check_say.c \
	kemarid/io/check_source.c \
	kemarid/io/child.c kemarid/io/child.h \
	kemarid/io/clock.h \
	kemarid/io/cmap.c kemarid/io/cmap.h \
	kemarid/io/config.c kemarid/io/config.h \
	kemarid/io/cpg.c kemarid/io/cpg.h \
	kemarid/io/devices.c kemarid/io/devices.h \
	kemarid/io/devxml.c kemarid/io/devxml.h \
	kemarid/io/direct.c kemarid/io/direct.h \
	kemarid/io/domfiles.c kemarid/io/domfiles.h \
	kemarid/io/domxml.c kemarid/io/domxml.h \
	kemarid/io/domxml_derive.c \
	kemarid/io/domxml_disks.c kemarid/io/domxml_disks.h \
	kemarid/io/emulator.c kemarid/io/emulator.h \
	kemarid/io/eventlog.c kemarid/io/eventlog.h \
	kemarid/io/fencer_names.h \
	kemarid/io/fencewatch.c kemarid/io/fencewatch.h \
	kemarid/io/file.c kemarid/io/file.h \
	kemarid/io/follow.c kemarid/io/follow.h \
	kemarid/io/image.c kemarid/io/image.h \
	kemarid/io/ipc.c kemarid/io/ipc.h \
	kemarid/io/imagewatch.c kemarid/io/imagewatch.h \
	kemarid/io/ipc_priv.h \
	kemarid/io/ipc_stay.c kemarid/io/ipc_stay.h \
	kemarid/io/log.c kemarid/io/log.h \
	kemarid/io/loop.c kemarid/io/loop.h \
	kemarid/io/monitor.c kemarid/io/monitor.h \
	kemarid/io/mtu.c kemarid/io/mtu.h \
	kemarid/io/pidwatch.c kemarid/io/pidwatch.h \
	kemarid/io/qcow2.c kemarid/io/qcow2.h \
	kemarid/io/qmp.c kemarid/io/qmp.h \
	kemarid/io/qomwalk.c kemarid/io/qomwalk.h \
	kemarid/io/quorum.c kemarid/io/quorum.h \
	kemarid/io/replicajson.c kemarid/io/replicajson.h \
	kemarid/io/recorder.c kemarid/io/recorder.h \
	kemarid/io/safepath.c kemarid/io/safepath.h \
	kemarid/io/seal.c kemarid/io/seal.h \
	kemarid/io/shareddisk.c kemarid/io/shareddisk.h \
	kemarid/io/sharedfs.c kemarid/io/sharedfs.h \
	kemarid/io/statefile.c kemarid/io/statefile.h \
	kemarid/io/statetext.c kemarid/io/statetext.h \
	kemarid/io/streamkey.c kemarid/io/streamkey.h \
	kemarid/io/taps.c kemarid/io/taps.h \
	kemarid/io/uses.c kemarid/io/uses.h \
	kemarid/io/virt.c kemarid/io/virt.h \
	kemarid/io/virt_loop.c kemarid/io/virt_loop.h \
	kemarid/io/virt_priv.h \
	kemarid/io/virt_worker.c \
	kemarid/io/xmltree.c kemarid/io/xmltree.h \
	mce-monitor/limits.c mce-monitor/limits.h

# Each program adds the libraries of the adapters that it uses.
kemari_libs = kemarid/libkmrio.a kemarid/libkmrcore.a $(QB_LIBS) $(GLIB_LIBS) \
	-lpthread
