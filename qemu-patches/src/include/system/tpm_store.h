/*
 * A disk image as the persistent storage of an emulated TPM
 *
 * This header connects the TPM backend with migration/kemari/base/tpm.c.
 * Unless noted otherwise, the functions are called with the BQL held.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef SYSTEM_TPM_STORE_H
#define SYSTEM_TPM_STORE_H

#define TYPE_TPM_STORE "tpm-store"

#ifdef CONFIG_TPM

#include "io/channel.h"
#include "system/tpm_backend.h"
#include "system/tpm_util.h"

/* The state of swtpm, as CMD_GET_STATEBLOB returns it */
typedef struct TPMBlobBuffers {
    uint32_t permanent_flags;
    TPMSizedBuffer permanent;

    uint32_t volatil_flags;
    TPMSizedBuffer volatil;

    uint32_t savestate_flags;
    TPMSizedBuffer savestate;
} TPMBlobBuffers;

/* The emulator backend provides the following functions. */

/* Free the three blobs, and leave them empty. */
void tpm_emulator_clear_blobs(TPMBlobBuffers *blobs);

/* Fetch the state from swtpm, in any thread.  Returns 0 or -1. */
int tpm_emulator_fetch_blobs(TPMBackend *tb, TPMBlobBuffers *blobs);

/* Returns the blobs that a checkpoint saves and loads. */
TPMBlobBuffers *tpm_emulator_saved_blobs(TPMBackend *tb);

/* Stop the TPM, and pass those blobs to swtpm.  Returns 0 or -errno. */
int tpm_emulator_restore_blobs(TPMBackend *tb);

/* Returns the connection that carries the commands. */
QIOChannel *tpm_emulator_channel(TPMBackend *tb);

/* The store provides the following functions. */

/* Returns true if the next three replace their tpm_backend_*() namesakes. */
bool tpm_store_manages(TPMBackend *tb);

/* Returns 0, or -1 if the image is damaged or swtpm has failed. */
int tpm_store_startup_tpm(TPMBackend *tb, size_t buffersize);

void tpm_store_deliver_request(TPMBackendCmd *cmd);

/* This waits for swtpm but not for the image, and in a checkpoint for none. */
void tpm_store_finish_sync(void);

/* Returns true if the machine has a store.  This needs no BQL. */
bool tpm_store_exists(void);

/* Returns false if the machine has a TPM that no store manages. */
bool tpm_store_covers_machine(void);

/*
 * Disconnect swtpm if the watchdog stays armed for x-timeout seconds.  The
 * thread that talks to swtpm calls this, with or without the BQL.
 */
void tpm_store_set_watchdog(bool armed);

#else

static inline void tpm_store_set_watchdog(bool armed)
{
}

static inline bool tpm_store_exists(void)
{
    return false;
}

static inline bool tpm_store_covers_machine(void)
{
    return true;
}

#endif

#endif
