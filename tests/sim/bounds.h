/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_TESTS_SIM_BOUNDS_H
#define KMR_TESTS_SIM_BOUNDS_H

/* The sizes of the simulator's arrays. */

#ifdef SIM_SITE /* site.c has a short run on a large cluster for each VM. */
#define SIM_NODES 16
#define SIM_GENERATIONS 64
#else
#define SIM_NODES 5
#define SIM_GENERATIONS 2048 /* ownership records per run */
#endif
#define SIM_POOL 384        /* messages in flight */
#define SIM_MSG_BYTES 2560  /* bytes per message */
#define SIM_RECV_QUEUE 192  /* undelivered messages per node */
#define SIM_SEND_QUEUE 64   /* unsent messages per node */
#define SIM_QMP_QUEUE 32    /* undelivered QMP events per node */
#define SIM_DEFERRED_MAX 96 /* deferred tasks per node */
#define SIM_INSTS 512       /* QEMU instances per run */
#define SIM_IDS 65536       /* UUIDs per run */
#define SIM_STATES 8192     /* versions of the disk's content per run */

#endif
