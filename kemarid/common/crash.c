/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Sets up the delivery of fatal signals. See crash.h. */
#include "common/crash.h"

#include <signal.h>

#include <glib.h>

/* The kernel's frame takes up to 11 KiB of this, with AMX. */
#define STACK_BYTES 65536u

/*
 * systemd's watchdog sends SIGABRT to a hung kemarid, and GLib raises SIGTRAP
 * when it runs out of memory.
 */
static const int fatal_signals[] = { SIGABRT, SIGBUS,  SIGFPE,
                                     SIGILL,  SIGSEGV, SIGTRAP };

static void free_stack(void *memory)
{
    sigaltstack(&(stack_t){ .ss_flags = SS_DISABLE }, nullptr);
    g_free(memory);
}

static GPrivate thread_stack = G_PRIVATE_INIT(free_stack);

void kmr_crash_prepare_thread(void)
{
    stack_t stack = { .ss_size = STACK_BYTES };
    sigset_t fatal;

    if (g_private_get(&thread_stack)) {
        return;
    }
    stack.ss_sp = g_malloc(stack.ss_size);
    g_private_set(&thread_stack, stack.ss_sp);
    sigaltstack(&stack, nullptr);
    /* The kernel ends the process at once if a fault's signal is blocked. */
    sigemptyset(&fatal);
    for (size_t i = 0; i < G_N_ELEMENTS(fatal_signals); i++) {
        sigaddset(&fatal, fatal_signals[i]);
    }
    pthread_sigmask(SIG_UNBLOCK, &fatal, nullptr);
}

void kmr_crash_set_handler(void (*handler)(int))
{
    struct sigaction action = { .sa_handler = handler,
                                .sa_flags = (int)(SA_RESETHAND | SA_ONSTACK) };

    kmr_crash_prepare_thread();
    for (size_t i = 0; i < G_N_ELEMENTS(fatal_signals); i++) {
        sigaction(fatal_signals[i], &action, nullptr);
    }
}
