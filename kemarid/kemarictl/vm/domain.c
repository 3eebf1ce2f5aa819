/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Names a VM's libvirt domain in messages. See domain.h. */
#include "kemarictl/vm/domain.h"

#include <string.h>

#include <glib.h>

#include "common/vm_id.h"
#include "core/text.h"
#include "hypervisor/domxml.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/definition.h"

/* Returns a text of the VM's definition, or NULL. */
static const char *look_up(const char *vm,
                           const char *(*get)(const struct kmr_domxml *dom))
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition = NULL;
    g_autofree char *cache = g_strdup_printf(KMR_DOMXML_CACHE_DIR "%s.xml", vm);
    struct kmr_domxml *dom = NULL;
    const char *text = NULL;

    /* The status of a host must not depend on Pacemaker. */
    if (kmr_domxml_read_file(cache, &dom, NULL) == 0 ||
        (QUIETLY(kmr_ctl_definition_get(vm, &definition)) == 0 &&
         kmr_domxml_read_text(definition->xml, strlen(definition->xml), vm,
                              &dom, NULL) == 0)) {
        text = g_intern_string(get(dom));
    }
    kmr_domxml_free(dom);
    return text;
}

const char *kmr_ctl_domain_name(const char *vm)
{
    g_autofree char *name = kmr_vm_id_name(vm);
    const char *defined = kmr_vm_id_is_derived(vm) && strcmp(name, vm) == 0
                              ? look_up(vm, kmr_domxml_domain_name)
                              : NULL;

    return defined ? defined : g_intern_string(name);
}

void kmr_ctl_domain_add_names(json_t *reply)
{
    json_t *pair;
    size_t i;

    json_array_foreach(json_object_get(reply, "pairs"), i, pair) {
        const char *vm = kmr_ctl_json_str(pair, "name");
        const char *name = kmr_ctl_domain_name(vm);

        if (strcmp(name, vm) != 0) {
            json_object_set_new(pair, "domain", json_string(name));
        }
    }
}

const char *kmr_ctl_domain_word(const char *vm)
{
    const char *name = kmr_ctl_domain_name(vm), *uuid;
    g_autofree char *quoted = NULL, *word = NULL;

    /* `virsh destroy 101` would end the domain that has the number 101. */
    if (kmr_ctl_program_virsh_mistakes(name)) {
        if (QUIETLY(kmr_ctl_program_virsh_domain(vm, &word)) == 0) {
            return g_intern_string(word);
        }
        if ((uuid = look_up(vm, kmr_domxml_uuid))) {
            return uuid;
        }
    }
    if (kmr_text_is_name(name)) {
        return name;
    }
    quoted = g_shell_quote(name);
    word = g_strconcat(name[0] == '-' ? "--domain=" : "", quoted, NULL);
    return g_intern_string(word);
}
