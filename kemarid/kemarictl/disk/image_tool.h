/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DISK_IMAGE_TOOL_H
#define KMR_KEMARICTL_DISK_IMAGE_TOOL_H

/*
 * Runs qemu-img and qemu-nbd, which no other file may do. A compromised QEMU
 * controls its images. So a tool runs in a sandbox (sandbox.h), and gets the
 * whole chain as descriptors, of which at most the first is writable.
 *
 * The functions block, and follow error.h.
 * Sizes are virtual, unless noted.
 */

#include <stdint.h>
#include <sys/types.h>

#include "kemarictl/disk/chain.h"
#include "kemarictl/util/error.h"

/* This is a running tool. A `pid` of 0 stands for none. */
struct kmr_ctl_image_tool {
    const char *program;
    pid_t pid;
    int output;
    int harmless; /* an exit status that counts as 0 */
};

/*
 * Formats the top image as an empty one. For other programs, its header gets
 * the name and format of `chain->backing`, which need not be open.
 */
kmr_err kmr_ctl_image_tool_create(const struct kmr_ctl_chain *chain,
                                  uint64_t bytes);

/* Grows the top image. */
kmr_err kmr_ctl_image_tool_resize(const struct kmr_ctl_chain *chain,
                                  uint64_t bytes);

/* Checks that a write to the top image would not spread damage in it. */
kmr_err kmr_ctl_image_tool_check(const struct kmr_ctl_chain *chain);

/* Gets the size of a qcow2 file that would hold the chain's data. */
kmr_err kmr_ctl_image_tool_measure(const struct kmr_ctl_chain *chain,
                                   uint64_t *ret_bytes);

/*
 * Starts an NBD server for the chain, and gets its only connection. Close that,
 * and then call kmr_ctl_image_tool_finish().
 */
kmr_err kmr_ctl_image_tool_serve(const struct kmr_ctl_chain *chain,
                                 bool writable,
                                 struct kmr_ctl_image_tool *ret_tool,
                                 int *ret_socket);

/* Waits for the end of the tool, if any. */
kmr_err kmr_ctl_image_tool_finish(struct kmr_ctl_image_tool *tool);

#endif
