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

enum kmr_end kmr_end_parse(const char *word)
{
    for (unsigned i = 0; i < KMR_END_COUNT; i++) {
        if (kmr_text_equal(kmr_end_word((enum kmr_end)i), word)) {
            return (enum kmr_end)i;
        }
    }
    return KMR_END_NONE;
}
