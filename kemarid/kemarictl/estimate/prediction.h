/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_ESTIMATE_PREDICTION_H
#define KMR_KEMARICTL_ESTIMATE_PREDICTION_H

/* Presents the result of an estimate. */

#include <jansson.h>

#include "kemarictl/estimate/cost_model.h"

struct kmr_ctl_prediction {
    const char *vm;
    json_t *links; /* as in kemarictl.schema.json */
    struct kmr_ctl_cost_setup setup;
    size_t samples;
    struct kmr_ctl_cost_sample mean;
    struct kmr_ctl_cost cost;
};

/* Prints what was observed, the ranges, and last the verdict. */
void kmr_ctl_prediction_print(const struct kmr_ctl_prediction *prediction);

/* Prints the likely values and the verdict, for the plan of an adoption. */
void kmr_ctl_prediction_print_briefly(
    const struct kmr_ctl_prediction *prediction);

/* Returns a new object. */
json_t *kmr_ctl_prediction_json(const struct kmr_ctl_prediction *prediction);

#endif
