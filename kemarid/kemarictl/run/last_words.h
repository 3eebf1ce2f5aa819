/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_RUN_LAST_WORDS_H
#define KMR_KEMARICTL_RUN_LAST_WORDS_H

#include "kemarictl/vm/unfinished.h"

/* Makes Ctrl-C say what it leaves behind, or nothing for NULL. */
void kmr_ctl_last_words_set(const struct kmr_ctl_unfinished *record);

#endif
