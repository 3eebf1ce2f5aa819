# SPDX-License-Identifier: GPL-2.0-or-later
# The event loop, processes, files, IPC and the configuration.
noinst_LIBRARIES += kemarid/common/libkmrcommon.a
kemarid_common_libkmrcommon_a_CFLAGS = $(AM_CFLAGS) $(JANSSON_CFLAGS)
kemarid_common_libkmrcommon_a_SOURCES = \
	kemarid/common/child.c kemarid/common/child.h \
	kemarid/common/clock.h \
	kemarid/common/config.c kemarid/common/config.h \
	kemarid/common/crash.c kemarid/common/crash.h \
	kemarid/common/file.c kemarid/common/file.h \
	kemarid/common/file_holder.c kemarid/common/file_holder.h \
	kemarid/common/format.c kemarid/common/format.h \
	kemarid/common/health_limits.c kemarid/common/health_limits.h \
	kemarid/common/info.c kemarid/common/info.h \
	kemarid/common/info_fields.h \
	kemarid/common/info_type.h \
	kemarid/common/ipc.c kemarid/common/ipc.h \
	kemarid/common/ipc_async.c kemarid/common/ipc_async.h \
	kemarid/common/ipc_wire.h \
	kemarid/common/job.c kemarid/common/job.h \
	kemarid/common/json_text.c kemarid/common/json_text.h \
	kemarid/common/log.c kemarid/common/log.h \
	kemarid/common/loop.c kemarid/common/loop.h \
	kemarid/common/proc.c kemarid/common/proc.h \
	kemarid/common/qemu_package.c kemarid/common/qemu_package.h \
	kemarid/common/readers.h \
	kemarid/common/safepath.c kemarid/common/safepath.h \
	kemarid/common/setting.c kemarid/common/setting.h \
	kemarid/common/throwaway.h \
	kemarid/common/vm_id.c kemarid/common/vm_id.h
