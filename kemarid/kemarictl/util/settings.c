/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Reads kemari.conf for kemarictl. See settings.h. */
#include "kemarictl/util/settings.h"

#include "kemarictl/util/command.h"

const struct kmr_config *kmr_ctl_settings(void)
{
    static struct kmr_config config;
    char error[512];

    kmr_config_init(&config);
    kmr_config_read(KMR_CTL_CONFIG_FILE, &config, error, sizeof(error));
    return &config;
}

uint32_t kmr_ctl_settings_start_ms(const char *vm)
{
    return kmr_config_for_vm(kmr_ctl_settings(), vm, 0).timeouts.qemu_start_ms;
}
