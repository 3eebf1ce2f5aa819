/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Lists the conditions, with each cause before its consequences. */
#include "kemarictl/doctor/order.h"

#include <errno.h>

#include "kemarictl/doctor/rows.h"
#include "kemarictl/vm/client.h"

static const struct {
    enum kmr_ctl_part part;
    const struct kmr_ctl_condition *rows;
} order[] = {
    { KMR_CTL_PART_LOCAL, kmr_ctl_rows_local },

    { KMR_CTL_PART_PRECONDITION, kmr_ctl_rows_sbd },
    { KMR_CTL_PART_PRECONDITION, kmr_ctl_rows_fencing },
    { KMR_CTL_PART_PRECONDITION, kmr_ctl_rows_pacemaker },
    { KMR_CTL_PART_PRECONDITION, kmr_ctl_rows_quorum },
    { KMR_CTL_PART_PRECONDITION, kmr_ctl_rows_peers },
    { KMR_CTL_PART_PRECONDITION, kmr_ctl_rows_nodes },
    { KMR_CTL_PART_PRECONDITION, kmr_ctl_rows_hosts },
    { KMR_CTL_PART_PRECONDITION, kmr_ctl_rows_next_host },

    { KMR_CTL_PART_INCIDENT, kmr_ctl_rows_operations },
    { KMR_CTL_PART_INCIDENT, kmr_ctl_rows_data },
    { KMR_CTL_PART_INCIDENT, kmr_ctl_rows_boot },
    { KMR_CTL_PART_INCIDENT, kmr_ctl_rows_waits },
    { KMR_CTL_PART_INCIDENT, kmr_ctl_rows_guest },
    { KMR_CTL_PART_INCIDENT, kmr_ctl_rows_protection },
    { KMR_CTL_PART_INCIDENT, kmr_ctl_rows_remarks },

    { KMR_CTL_PART_INSPECTION, kmr_ctl_rows_services },
    { KMR_CTL_PART_INSPECTION, kmr_ctl_rows_resources },
    { KMR_CTL_PART_INSPECTION, kmr_ctl_rows_system },
    { KMR_CTL_PART_INSPECTION, kmr_ctl_rows_mtu },

    { KMR_CTL_PART_HOST_INSPECTION, kmr_ctl_rows_hypervisor },
    { KMR_CTL_PART_HOST_INSPECTION, kmr_ctl_rows_storage },
    { KMR_CTL_PART_HOST_INSPECTION, kmr_ctl_rows_network },

    { KMR_CTL_PART_COMPARISON, kmr_ctl_rows_reports },
};

const struct kmr_ctl_condition **kmr_ctl_order_rows(enum kmr_ctl_part part)
{
    const struct kmr_ctl_condition **rows = NULL;

    for (size_t i = 0; i < G_N_ELEMENTS(order); i++) {
        if (order[i].part != part) {
            continue;
        }
        for (auto row = order[i].rows; row->id; row++) {
            KMR_CTL_APPEND(rows, row);
        }
    }
    return rows;
}

void kmr_ctl_order_evaluate(struct kmr_ctl_facts *facts, enum kmr_ctl_part part)
{
    KMR_INFO_EACH(row, kmr_ctl_order_rows(part)) {
        kmr_ctl_condition_evaluate(facts, row);
    }
}

const struct kmr_ctl_condition *kmr_ctl_order_find(const char *id,
                                                   enum kmr_ctl_part *ret_part)
{
    for (size_t i = 0; i < G_N_ELEMENTS(order); i++) {
        for (auto row = order[i].rows; row->id; row++) {
            if (!g_str_equal(row->id, id)) {
                continue;
            }
            if (ret_part) {
                *ret_part = order[i].part;
            }
            return row;
        }
    }
    return NULL;
}

struct kmr_info_unmet *kmr_ctl_order_describe(const char *id,
                                              struct kmr_ctl_case found)
{
    struct kmr_ctl_facts facts = { .row = kmr_ctl_order_find(id, NULL) };

    kmr_ctl_condition_report(&facts, found);
    return &facts.findings[0]->unmet;
}

struct kmr_info_unmet *kmr_ctl_order_describe_error(int err)
{
    const struct kmr_ctl_case found = { .value = kmr_ctl_client_strerror(err) };

    if (err == -ENOTCONN) {
        return kmr_ctl_order_describe("kemarid-down", found);
    }
    return kmr_ctl_order_describe(err == -EACCES || err == -EPERM
                                      ? "no-access"
                                      : "kemarid-silent",
                                  found);
}
