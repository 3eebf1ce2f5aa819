/* SPDX-License-Identifier: GPL-2.0-or-later */
/* `kemarictl doctor`: what each node found at itself, once where several found
 * the same, and what shows only when they are held against each other. */
#include "kemarictl/ctl.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <libxml/parser.h>

#include "hypervisor/xmltree.h"

#define CLOCK_S 2 /* between nodes; the answers' way takes part of it */
#define TEXT_MAX 2048
#define KIB_A_GIB (1 << 20)

/* ---- findings: "severity", "what", "text", "nodes" ---- */

static bool is_same(const json_t *a, const json_t *b)
{
    static const char *const keys[] = { "severity", "what", "text" };
    bool same = true;

    for (size_t i = 0; i < sizeof(keys) / sizeof(keys[0]); i++) {
        same &= strcmp(kmr_ctl_text(a, keys[i]), kmr_ctl_text(b, keys[i])) == 0;
    }
    return same;
}

/* `node` NULL: it is about all of them. */
static void add(json_t *all, const char *node, const json_t *finding)
{
    json_t *known, *copy;
    size_t i;

    json_array_foreach(all, i, known) {
        if (node && is_same(known, finding)) {
            json_array_append_new(json_object_get(known, "nodes"),
                                  json_string(node));
            return;
        }
    }
    copy = json_copy((json_t *)finding);
    json_object_set_new(copy, "nodes",
                        node ? json_pack("[s]", node) : json_array());
    json_array_append_new(all, copy);
}

__attribute__((format(printf, 4, 5))) static void say(json_t *all,
                                                      const char *severity,
                                                      const char *what,
                                                      const char *format, ...)
{
    char text[TEXT_MAX];
    json_t *finding;
    va_list args;

    va_start(args, format);
    vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    finding = json_pack("{s:s,s:s,s:s}", "severity", severity, "what", what,
                        "text", text);
    add(all, NULL, finding);
    json_decref(finding);
}

/* ---- one node held against the others ---- */

/* Is it the same on all? Else `ret_list` says what it is on each. */
static bool same_on_all(const json_t *nodes, const char *key,
                        char ret_list[TEXT_MAX])
{
    const json_t *facts, *first = NULL;
    const char *name;
    bool same = true;
    size_t len = 0;

    ret_list[0] = '\0';
    json_object_foreach((json_t *)nodes, name, facts) {
        const json_t *value = json_object_get(facts, key);

        if (!json_is_string(value)) {
            continue;
        }
        first = first ? first : value;
        same &= json_equal(first, value);
        if (len < TEXT_MAX) {
            len += (size_t)snprintf(ret_list + len, TEXT_MAX - len, "%s%s: %s",
                                    len ? ", " : "", name,
                                    json_string_value(value));
        }
    }
    return same;
}

static void compare_versions(json_t *all, const json_t *nodes)
{
    char list[TEXT_MAX];
    bool same = same_on_all(nodes, "kemari", list);

    if (!same) {
        say(all, "warning", "versions",
            "of Kemari differ (%s): install the newest on each", list);
    }
    if (!same_on_all(nodes, "emulator", list)) {
        say(all, "warning", "versions",
            "of the emulator differ (%s): install the same kemari-qemu on each",
            list);
    } else if (same) {
        say(all, "ok", "versions", "the same on all nodes");
    }
}

/* What libvirt computes of them: a model, and what is to be taken out of it. */
static bool find_baseline(const json_t *nodes, char ret_cpu[TEXT_MAX])
{
    char path[] = "/tmp/kemarictl.XXXXXX", command[128];
    int fd = mkstemp(path);
    FILE *file = fd < 0 ? NULL : fdopen(fd, "w");
    const json_t *facts;
    const char *name;
    xmlNode *model, *cpu;
    xmlDoc *doc;
    size_t len = 0;

    if (!file) {
        return false;
    }
    fputs("<cpus>", file);
    json_object_foreach((json_t *)nodes, name, facts) {
        fputs(kmr_ctl_text(facts, "cpu"), file);
    }
    fputs("</cpus>", file);
    fclose(file);
    snprintf(command, sizeof(command),
             "timeout 10 virsh --quiet cpu-baseline %s 2>/dev/null", path);
    file = popen(command, "re");
    doc = file ? xmlReadFd(fileno(file), NULL, NULL,
                           XML_PARSE_NONET | XML_PARSE_NOERROR |
                               XML_PARSE_NOWARNING)
               : NULL;
    if (file) {
        pclose(file);
    }
    unlink(path);
    cpu = doc ? xmlDocGetRootElement(doc) : NULL;
    model = kmr_xml_child(cpu, "model");
    if (model) {
        char *text = kmr_xml_text(model);

        len = (size_t)snprintf(ret_cpu, TEXT_MAX,
                               "<cpu mode='custom' match='exact'><model>%s"
                               "</model>",
                               text ? text : "");
        free(text);
    }
    for (xmlNode *n = model ? cpu->children : NULL; n; n = n->next) {
        char feature[64];

        if (kmr_xml_prop_is(n, "policy", "disable") && len < TEXT_MAX &&
            kmr_xml_prop(n, "name", feature, sizeof(feature))) {
            len += (size_t)snprintf(ret_cpu + len, TEXT_MAX - len,
                                    "<feature policy='disable' name='%s'/>",
                                    feature);
        }
    }
    if (len > 0 && len < TEXT_MAX) {
        len += (size_t)snprintf(ret_cpu + len, TEXT_MAX - len, "</cpu>");
    }
    xmlFreeDoc(doc);
    return len > 0 && len < TEXT_MAX;
}

static void compare_cpus(json_t *all, const json_t *nodes)
{
    char text[TEXT_MAX];

    if (same_on_all(nodes, "cpu", text)) {
        say(all, "ok", "processors", "the same on all nodes");
    } else if (find_baseline(nodes, text)) {
        say(all, "warning", "processors",
            "differ; what all of them have is, for the domain's XML: %s", text);
    } else {
        say(all, "warning", "processors",
            "differ, and a guest needs one that all have: `virsh cpu-baseline` "
            "finds it");
    }
}

/* Each VM is in the memory of two nodes, wherever they are. */
static void compare_memory(json_t *all, const json_t *nodes)
{
    long long sum = 0, used = 0, largest = 0;
    const json_t *facts;
    const char *name, *which = "";

    json_object_foreach((json_t *)nodes, name, facts) {
        long long kib = kmr_ctl_number(facts, "memory_kib");

        sum += kib;
        used += kib - kmr_ctl_number(facts, "free_kib");
        if (kib > largest) {
            largest = kib;
            which = name;
        }
    }
    sum -= largest;
    if (sum > 0) { /* there is another one */
        say(all, used > sum ? "warning" : "ok", "memory",
            "%.1f GiB are used, and without %s there are %.1f%s",
            (double)used / KIB_A_GIB, which, (double)sum / KIB_A_GIB,
            used > sum ? ": not each VM would have a standby then: add memory, "
                         "or another node"
                       : "");
    }
}

static void compare_clocks(json_t *all, const json_t *nodes)
{
    const json_t *facts;
    const char *name;

    json_object_foreach((json_t *)nodes, name, facts) {
        long long apart = kmr_ctl_number(facts, "time_s") -
                          kmr_ctl_number(facts, "received_s");

        if (json_object_get(facts, "received_s") && llabs(apart) > CLOCK_S) {
            say(all, "warning", "clock",
                "of %s is %lld s %s ours, and events can't be put in order: "
                "there, apt install chrony",
                name, llabs(apart), apart > 0 ? "ahead of" : "behind");
        }
    }
}

/* ---- what is shown ---- */

static void print_finding(const json_t *finding, size_t node_count)
{
    const char *severity = kmr_ctl_text(finding, "severity");
    const json_t *nodes = json_object_get(finding, "nodes"), *node;
    size_t i;

    printf("%-8s %-12s ",
           strcmp(severity, "ok") == 0        ? "ok"
           : strcmp(severity, "warning") == 0 ? "WARNING"
                                              : "ERROR",
           kmr_ctl_text(finding, "what"));
    if (json_array_size(nodes) < node_count) {
        json_array_foreach(nodes, i, node) {
            printf("%s%s", json_string_value(node),
                   i + 1 < json_array_size(nodes) ? ", " : ": ");
        }
    }
    puts(kmr_ctl_text(finding, "text"));
}

static unsigned count(const json_t *all, const char *severity)
{
    const json_t *finding;
    unsigned found = 0;
    size_t i;

    json_array_foreach(all, i, finding) {
        found += strcmp(kmr_ctl_text(finding, "severity"), severity) == 0;
    }
    return found;
}

/* By what they are about, in the order in which that came up. */
static void print_all(const json_t *all, size_t node_count)
{
    const json_t *finding, *other;
    size_t i, n;

    json_array_foreach(all, i, finding) {
        const char *what = kmr_ctl_text(finding, "what");

        json_array_foreach(all, n, other) {
            bool same = strcmp(kmr_ctl_text(other, "what"), what) == 0;

            if (same && n < i) {
                break; /* printed with that one */
            }
            if (same) {
                print_finding(other, node_count);
            }
        }
    }
}

int kmr_ctl_doctor(const json_t *nodes, enum kmr_ctl_format format)
{
    json_t *all = json_array(), *root;
    const json_t *facts, *finding;
    const char *name;
    unsigned errors;
    char *text;
    size_t i;

    json_object_foreach((json_t *)nodes, name, facts) {
        if (!json_is_object(facts)) {
            say(all, "error", "nodes",
                "%s did not answer: there, kemarictl doctor --here", name);
        }
        json_array_foreach(json_object_get(facts, "findings"), i, finding) {
            add(all, name, finding);
        }
    }
    if (json_object_size(nodes) > 1) {
        compare_versions(all, nodes);
        compare_cpus(all, nodes);
        compare_memory(all, nodes);
        compare_clocks(all, nodes);
    }
    errors = count(all, "error");
    if (format == KMR_CTL_TEXT) {
        print_all(all, json_object_size(nodes));
        printf("%u error%s, %u warning%s\n", errors, errors == 1 ? "" : "s",
               count(all, "warning"), count(all, "warning") == 1 ? "" : "s");
    } else {
        root = json_pack("{s:O}", "findings", all);
        text = json_dumps(root, JSON_COMPACT);
        kmr_ctl_show("doctor", text ? text : "{}", format, NULL, true);
        free(text);
        json_decref(root);
    }
    json_decref(all);
    return errors ? KMR_CTL_FAILED : KMR_CTL_DONE;
}
