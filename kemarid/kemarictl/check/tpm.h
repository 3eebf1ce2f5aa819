/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_CHECK_TPM_H
#define KMR_KEMARICTL_CHECK_TPM_H

#include "kemarictl/check/context.h"

/* Checks the <tpm>, and the place of its state image. */
void kmr_check_tpm(struct kmr_check *check);

#endif
