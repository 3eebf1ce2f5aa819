/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Asks the nodes who else uses what a definition adds. See rivals.h. */
#include "kemarictl/guard/rivals.h"

#include "hypervisor/xmltree.h"
#include "kemarictl/disk/alias.h"
#include "kemarictl/util/settings.h"
#include "kemarictl/vm/neighbors.h"
#include "kemarictl/vm/nodes.h"
#include "kemarictl/vm/obstacles.h"
#include "kemarictl/vm/task.h"

/* ---- What a domain uses ---- */

/* A name, a UUID, an image or a MAC address of a domain. */
struct use {
    const char *name; /* such as "the image /a.img"; it also is a key */
    const char *path; /* of a file or a device, or NULL */
    const struct kmr_ctl_disk *image; /* or NULL */
    bool exclusive;             /* No other domain may use it, even to read. */
    struct kmr_ctl_alias alias; /* find_aliases() sets this. */
};

static void add_exclusive(struct use ***uses, const char *kind,
                          const char *value, const char *path)
{
    struct use use = { .name = kmr_ctl_text("the %s %s", kind, value),
                       .path = path,
                       .exclusive = true };

    KMR_CTL_APPEND_COPY(*uses, use);
}

static struct use **list_uses(const struct kmr_ctl_domain *domain)
{
    struct use **uses = NULL;

    add_exclusive(&uses, "name", domain->name, NULL);
    add_exclusive(&uses, "UUID", domain->uuid, NULL);
    if (domain->nvram) {
        add_exclusive(&uses, "image", domain->nvram, domain->nvram);
    }
    KMR_CTL_EACH_DISK(disk, domain) {
        KMR_CTL_EACH_LAYER(layer, disk) {
            struct use use = { .name = layer->identity[0],
                               .path = layer->path,
                               .image = layer,
                               .exclusive = layer->writable };

            if (use.name) {
                KMR_CTL_APPEND_COPY(uses, use);
            }
        }
    }
    KMR_INFO_EACH(mac, domain->macs) {
        add_exclusive(&uses, "MAC address", mac, NULL);
    }
    return uses;
}

/*
 * Lists what `xml` uses and `old_xml` does not, or only reads. A conflict that
 * the old definition has, too, must not prevent other changes.
 */
static struct use **list_new_uses(const char *xml, const char *old_xml)
{
    const struct kmr_ctl_domain *new = kmr_ctl_domain_try(xml);
    const struct kmr_ctl_domain *old = kmr_ctl_domain_try(old_xml);
    struct use **before = old ? list_uses(old) : NULL, **uses = NULL;

    KMR_INFO_EACH(use, new ? list_uses(new) : NULL) {
        const struct use *known = KMR_INFO_FIND(before, name, use->name);
        /* As in libvirt's hook, a VM can declare that it shares a disk. */
        bool is_shared =
            use->image && kmr_xml_child(use->image->element, "shareable");

        if (!is_shared && (!known || (use->exclusive && !known->exclusive))) {
            KMR_CTL_APPEND(uses, use);
        }
    }
    return uses;
}

/* ---- On each node ---- */

/*
 * `xml` is the new definition of `vm`, and `old` its present one, if any.
 * `former` is the VM's present ID, which differs from `vm` in a rename.
 */
#define RIVALS_REQUEST(X, OPTIONAL) \
    X(vm, TEXT)                     \
    X(former, TEXT)                 \
    X(xml, TEXT)                    \
    X(old, TEXT)
#define RIVALS_REPLY(X, OPTIONAL) \
    X(rivals, TEXTS)              \
    X(doubts, TEXTS)
KMR_CTL_TASK(rivals, RIVALS_REQUEST, RIVALS_REPLY, .name = "rivals",
             .since = KMR_CTL_SINCE_0_4);

static void find_aliases(struct use **uses)
{
    KMR_INFO_EACH(use, uses) {
        if (use->path) {
            use->alias = kmr_ctl_alias_of_path(use->path);
        } else if (use->image) {
            use->alias = kmr_ctl_alias_of_export(use->image);
        }
        KMR_CTL_APPEND(use->alias.keys, use->name);
    }
}

static bool collide(const struct use *one, const struct use *other)
{
    return (one->exclusive || other->exclusive) &&
           kmr_ctl_alias_overlaps(&one->alias, &other->alias);
}

/* A new writable file that a reboot deletes is refused like a conflict. */
static void check_lasting(struct use **uses, struct rivals_reply *reply)
{
    KMR_INFO_EACH(use, uses) {
        if (use->image && use->image->writable &&
            use->image->kind == KMR_CTL_DISK_FILE &&
            kmr_ctl_alias_is_volatile(use->path)) {
            KMR_CTL_APPEND(reply->rivals,
                           kmr_ctl_text("%s would be lost at a reboot",
                                        use->name));
        }
    }
}

static void compare(struct use **uses, const struct kmr_ctl_neighbor *neighbor,
                    struct rivals_reply *reply)
{
    struct use **others = list_uses(neighbor->domain);

    find_aliases(others);
    KMR_INFO_EACH(ours, uses) {
        KMR_INFO_EACH(theirs, others) {
            if (!collide(ours, theirs)) {
                continue;
            }
            const char *alias = g_str_equal(ours->name, theirs->name)
                                    ? ""
                                    : kmr_ctl_text(", as %s", theirs->name);

            KMR_CTL_APPEND(reply->rivals,
                           kmr_ctl_text("%s belongs to %s%s", ours->name,
                                        neighbor->title, alias));
        }
    }
}

/*
 * A domain of the VM's name is the guest itself, as before an adoption. An
 * interrupted rename may have left the VM under both names.
 */
static bool is_same_vm(const struct rivals_request *request,
                       const struct kmr_ctl_neighbor *neighbor)
{
    const char *vm = neighbor->domain ? neighbor->domain->vm : neighbor->vm;

    return g_strcmp0(vm, request->former) == 0 ||
           g_strcmp0(neighbor->vm, request->vm) == 0;
}

static kmr_err rivals_run(const struct rivals_request *request,
                          struct rivals_reply *reply)
{
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster cluster = {};
    struct use **uses = list_new_uses(request->xml, request->old);
    struct kmr_ctl_neighbor **neighbors = NULL;

    TRY(kmr_ctl_cluster_load(&cluster, KMR_CTL_CLUSTER_CONFIG));
    kmr_ctl_neighbors_of_cluster(cluster.config, &neighbors);
    /* libvirt's hook keeps its other domains from starting. */
    if (!kmr_ctl_settings()->vote_only) {
        kmr_ctl_neighbors_of_libvirt(false, &neighbors);
    }
    check_lasting(uses, reply);
    find_aliases(uses);
    KMR_INFO_EACH(neighbor, neighbors) {
        if (is_same_vm(request, neighbor)) {
            continue;
        }
        if (neighbor->domain) {
            compare(uses, neighbor, reply);
        } else if (!neighbor->vm) {
            KMR_CTL_APPEND(reply->doubts, neighbor->doubt);
        }
    }
    return 0;
}

/* ---- All nodes ---- */

kmr_err kmr_ctl_rivals_find(struct kmr_ctl_evidence *evidence,
                            const struct kmr_ctl_effect *effect)
{
    const char *former = effect->replaces ? effect->replaces : effect->vm;
    auto old = KMR_INFO_FIND(evidence->claims, vm, former);
    struct rivals_request request = {
        .vm = effect->vm,
        .former = former,
        .xml = effect->xml,
        .old = old && old->domain ? kmr_ctl_domain_dump(old->domain) : NULL,
    };
    const struct kmr_info_status *status = evidence->cluster->status;
    const char **nodes =
        kmr_ctl_nodes_with_protocol(status, status->nodes, KMR_CTL_SINCE_0_4);
    struct use **uses = list_new_uses(request.xml, request.old);
    struct rivals_answer **answers = NULL;

    if (!uses) {
        return 0;
    }
    TRY(kmr_ctl_error_prefix(KMR_CTL_CALL_EACH(rivals, nodes, &request,
                                               &answers),
                             "another guest may have %s: ", uses[0]->name));
    KMR_INFO_EACH(answer, answers) {
        KMR_INFO_EACH(rival, answer->reply.rivals) {
            KMR_CTL_APPEND(evidence->rivals,
                           kmr_ctl_text("on %s, %s", answer->node, rival));
        }
        kmr_ctl_obstacles_collect(&evidence->doubts, answer->node,
                                  answer->error, answer->reply.doubts);
    }
    return 0;
}
