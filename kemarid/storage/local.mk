# SPDX-License-Identifier: GPL-2.0-or-later
# The inspection of disk images, block devices and file systems.
noinst_LIBRARIES += kemarid/storage/libkmrstorage.a
kemarid_storage_libkmrstorage_a_CFLAGS = $(AM_CFLAGS)
kemarid_storage_libkmrstorage_a_SOURCES = \
	kemarid/storage/filepoll.c kemarid/storage/filepoll.h \
	kemarid/storage/image.c kemarid/storage/image.h \
	kemarid/storage/image_hold.c kemarid/storage/image_hold.h \
	kemarid/storage/imagewatch.c kemarid/storage/imagewatch.h \
	kemarid/storage/nbdprobe.c kemarid/storage/nbdprobe.h \
	kemarid/storage/pathprobe.c kemarid/storage/pathprobe.h \
	kemarid/storage/qcow2.c kemarid/storage/qcow2.h \
	kemarid/storage/shareddisk.c kemarid/storage/shareddisk.h \
	kemarid/storage/sharedfs.c kemarid/storage/sharedfs.h \
	kemarid/storage/stamp_poll.c kemarid/storage/stamp_poll.h
