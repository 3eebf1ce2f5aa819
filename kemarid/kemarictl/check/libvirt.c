/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * libvirt has the last word on what QEMU is started with: it refuses what does
 * not fit together, and adds devices that no XML names. So it is asked for the
 * command line, where it runs; nothing is started by that.
 */
#include "kemarictl/check/context.h"

#include <stdio.h>
#include <string.h>

#include <glib.h>
#include <jansson.h>

#include "common/child.h"

#define TIMEOUT_MS 20000u /* its first question to a new emulator takes long */
#define OUTPUT_MAX (512u << 10)

/* ---- the command line ---- */

/* The driver and name of "-device DRIVER,id=NAME,...", or the same in JSON. */
static void read_device(const char *word, char ret_type[KMR_CHECK_VALUE_MAX],
                        char ret_id[KMR_CHECK_VALUE_MAX])
{
    json_t *root = word[0] == '{' ? json_loads(word, 0, NULL) : NULL;
    const char *type = json_string_value(json_object_get(root, "driver"));
    const char *id = json_string_value(json_object_get(root, "id"));

    snprintf(ret_type, KMR_CHECK_VALUE_MAX, "%s", type ? type : word);
    if (!type) {
        ret_type[strcspn(ret_type, ",")] = '\0';
    }
    snprintf(ret_id, KMR_CHECK_VALUE_MAX, "%s", id ? id : "no name");
    json_decref(root);
}

/* The command line has names of its own for some types. */
static void find_type(char type[KMR_CHECK_VALUE_MAX])
{
    static const struct {
        const char *name, *type;
    } names[] = { { "ac97", "AC97" },
                  { "ahci", "ich9-ahci" },
                  { "e1000-82540em", "e1000" },
                  { "es1370", "ES1370" },
                  { "lsi", "lsi53c895a" } };
    char pci[KMR_CHECK_VALUE_MAX + 4];

    for (size_t i = 0; i < G_N_ELEMENTS(names); i++) {
        if (strcmp(type, names[i].name) == 0) {
            snprintf(type, KMR_CHECK_VALUE_MAX, "%s", names[i].type);
        }
    }
    snprintf(pci, sizeof(pci), "%s-pci", type); /* virtio-blk */
    if (!kmr_device_find(type) && kmr_device_find(pci)) {
        snprintf(type, KMR_CHECK_VALUE_MAX, "%.*s", KMR_CHECK_VALUE_MAX - 1,
                 pci);
    }
}

static void check_device(struct kmr_check *check, const char *word)
{
    char why[KMR_DEVICE_TEXT_MAX], instead[KMR_DEVICE_TEXT_MAX];
    char type[KMR_CHECK_VALUE_MAX], id[KMR_CHECK_VALUE_MAX];
    bool told;

    read_device(word, type, id);
    find_type(type);
    told = kmr_check_was_named(check, type);
    if (!kmr_check_type(check, type, why, instead) && !told) {
        kmr_check_say(check, true, NULL, "libvirt",
                      "it makes a %s (%s) of this: %s: %s", type, id, why,
                      instead);
    }
}

/* What the engine takes, and the read-only media of CD-ROMs. */
static void check_image(struct kmr_check *check, const char *word)
{
    static const char *const drivers[] = { "file", "host_device", "host_cdrom",
                                           "nbd",  "qcow2",       "raw" };
    char type[KMR_CHECK_VALUE_MAX], id[KMR_CHECK_VALUE_MAX];

    read_device(word, type, id);
    for (size_t i = 0; i < G_N_ELEMENTS(drivers); i++) {
        if (strcmp(type, drivers[i]) == 0) {
            return;
        }
    }
    if (check->errors == check->errors_apart) { /* else it is one of those */
        kmr_check_say(check, true, NULL, "libvirt",
                      "it reaches an image by QEMU's %s, which can't be "
                      "protected: use a file, a block device or NBD",
                      type);
    }
}

static void check_command(struct kmr_check *check, const char *command)
{
    g_auto(GStrv) words = NULL;
    int count = 0;

    if (!g_shell_parse_argv(command, &count, &words, NULL)) {
        kmr_check_say(check, false, NULL, "libvirt",
                      "its command line for QEMU can't be read, so the devices "
                      "that it adds were not checked");
    }
    for (int i = 0; i + 1 < count; i++) {
        if (strcmp(words[i], "-device") == 0) {
            check_device(check, words[++i]);
        } else if (strcmp(words[i], "-blockdev") == 0) {
            check_image(check, words[++i]);
        }
    }
}

/* ---- the question ---- */

/* virsh's last line, without "error: ". */
static const char *last_error(const char *err)
{
    static const char mark[] = "error: ";
    const char *last = g_strrstr(err, mark);

    return last ? last + strlen(mark) : err;
}

static void say_refused(struct kmr_check *check, const char *text)
{
    int cut = (int)strcspn(text, "\n");

    if (check->errors == check->errors_apart) {
        kmr_check_say(check, true, NULL, "libvirt",
                      "it can't start this domain: %.*s", cut, text);
    } else {
        kmr_check_say(check, false, NULL, "libvirt",
                      "it can't start this domain as it is, perhaps for one "
                      "of the errors: %.*s",
                      cut, text);
    }
}

static bool names_loader(const struct kmr_check *check)
{
    g_autofree char *path =
        kmr_xml_text(kmr_xml_child(kmr_xml_child(check->root, "os"), "loader"));

    return path != NULL;
}

static void answered(const struct kmr_child_result *res, void *user)
{
    struct kmr_check *check = user;

    if (res->end == KMR_CHILD_EXITED && res->code == 0) {
        check_command(check, res->out);
    } else if (res->end != KMR_CHILD_EXITED ||
               strstr(res->err, "failed to connect")) {
        kmr_check_say(check, false, NULL, "libvirt",
                      "it does not answer, so whether it takes this domain is "
                      "not known: systemctl restart libvirtd");
    } else if (check->errors == check->errors_apart && names_loader(check) &&
               strstr(res->err, "when firmware autoselection is enabled")) {
        /* Newer versions of libvirt record their choice in the XML. */
        kmr_check_say(check, true, kmr_xml_child(check->root, "os"), "os",
                      "this libvirt does not take firmware='efi' together "
                      "with a loader: remove firmware=, <firmware>");
    } else {
        say_refused(check, last_error(res->err));
    }
}

/*
 * What is started, without its network cards: for each libvirt would make a tap
 * and run the <script> that the file names, for a mere question.
 */
static char *make_text(const struct kmr_domxml *dom, const char *emulator)
{
    static const struct kmr_domxml_pair plain = { .role = KMR_DOMXML_PLAIN };
    g_autofree char *whole = NULL;
    xmlNode *devices, *card;
    xmlDoc *doc;
    char *text;

    if (kmr_domxml_derive(dom, emulator, &plain, &whole) < 0) {
        return NULL;
    }
    doc = kmr_xml_parse(whole, strlen(whole));
    devices = kmr_xml_child(xmlDocGetRootElement(doc), "devices");
    while ((card = kmr_xml_child(devices, "interface"))) {
        kmr_xml_drop(card);
    }
    text = kmr_xml_dump(doc, NULL);
    xmlFreeDoc(doc);
    return text;
}

void kmr_check_libvirt(struct kmr_check *check, const struct kmr_domxml *dom,
                       const char *emulator, const char *uri)
{
    static const char *const env[] = { "LC_ALL", "C", NULL };
    const char *argv[] = { "virsh", "--quiet",          "--connect",
                           uri,     "domxml-to-native", "qemu-argv",
                           "--xml", "/dev/stdin",       NULL };
    struct kmr_child_spec spec = {
        .argv = argv,
        .env = env,
        .timeout_ms = TIMEOUT_MS,
        .out_max = OUTPUT_MAX,
    };
    g_autofree char *text = make_text(dom, emulator);

    if (text) {
        spec.input = text;
        kmr_child_run(&spec, answered, check);
    }
}
