/* Configures name lookups for the statically linked build, which links this file in addition to
 * main.c.
 *
 * glibc loads the modules listed in /etc/nsswitch.conf at run time, and the modules on another
 * machine are not compatible with the copy of glibc in this binary. Only the built-in modules, for
 * files and DNS, are therefore used. Source: nsswitch.conf(5), <nss.h>. */
#include <nss.h>

__attribute__((constructor)) static void use_builtin_nss_modules(void)
{
    (void)__nss_configure_lookup("passwd", "files");
    (void)__nss_configure_lookup("group", "files");
    (void)__nss_configure_lookup("initgroups", "files");
    (void)__nss_configure_lookup("services", "files");
    (void)__nss_configure_lookup("hosts", "files dns");
}
