/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The columns of the table of reasons to end a guest. */
#include "core/guest_end.h"

#include "core/text.h"

#define X(name, word, text) word,
KMR_TEXT_OF(kmr_end_word, kmr_end, KMR_ENDS(X))
#undef X

#define X(name, word, text) text,
KMR_TEXT_OF(kmr_end_text, kmr_end, KMR_ENDS(X))
#undef X
