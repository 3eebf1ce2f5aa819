/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Gives gcov's counters pages of their own, for counters.c. */
SECTIONS
{
    .gcov_counters ALIGN(CONSTANT(MAXPAGESIZE)) :
    {
        HIDDEN(kmr_counters_start = .);
        *(.bss.__gcov0.*)
        . = ALIGN(CONSTANT(MAXPAGESIZE));
        HIDDEN(kmr_counters_end = .);
    }
    /* The ID follows the 16 bytes of the note's header. */
    HIDDEN(kmr_build_id = ADDR(.note.gnu.build-id) + 16);
}
INSERT BEFORE .bss;
