/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_COMMON_VM_ID_H
#define KMR_COMMON_VM_ID_H

/*
 * libvirt allows almost any text as a domain's name. So Kemari knows a VM by an
 * ID, which is safe in a path, an XPath, a command and a node attribute. Every
 * variable called `vm` is such an ID; only libvirt gets the name.
 *
 * A name of up to 64 characters from [A-Za-z0-9._-] is its own ID, unless it
 * begins with '.' or '-'. Any other ID is derived from the name: "Windows 10"
 * becomes "Windows_10.b31d8319". All functions may be called from any thread.
 */

/* libvirt writes the file NAME.xml.new. */
#define KMR_VM_ID_DOMAIN_NAME_MAX 247

/* Returns true if libvirt can define a domain of this name. */
bool kmr_vm_id_is_domain_name(const char *name);

/* Returns the ID of a domain's name, to g_free(). An ID is its own ID. */
char *kmr_vm_id(const char *name);

/* Returns true if `name` has the ID `vm`. */
bool kmr_vm_id_is(const char *vm, const char *name);

/* Returns true if `vm` has the form of a derived ID. */
bool kmr_vm_id_is_derived(const char *vm);

/*
 * Returns the name with the ID `vm`, to g_free(). It is known if this process
 * has derived the ID, or if the domain runs on this node. Otherwise the result
 * is a copy of `vm`.
 */
char *kmr_vm_id_name(const char *vm);

#endif
