/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_HELPER_DEFINITION_CACHE_H
#define KMR_KEMARICTL_HELPER_DEFINITION_CACHE_H

/*
 * Each node caches the domain XML of a defined VM (definition.h) in a file,
 * which the resource agent passes to kemarid as `config`. With that file, a
 * node can find its replica while Pacemaker is down. A boot always needs the
 * CIB, and a takeover needs neither.
 */

/*
 * Updates the file `config` if it is the cache of `vm`. After any failure, the
 * file stays as it is, and the result is false.
 */
bool kmr_ctl_definition_cache_refresh(const char *vm, const char *config);

#endif
