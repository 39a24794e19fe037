/* Decides whether other protocols see a Eureka instance at its IP address or at its host name.
 *
 * The IP address is the default, because it needs no name resolution. But containers on different
 * hosts often report the same IP address and port, and only their host names tell them apart. A
 * restarted process that left an old registration looks the same, except that the old registration
 * sends no heartbeats (ADR 0092). An IP address that is simply wrong is found by host_check.h. */
#include "eureka/eureka_priv.h"

#include "catalog/catalog_eureka_marks.h"

struct shared_ip_host_name_check {
    const struct registry_instance *instance;
    struct bytes host;
    bool is_elsewhere; /* the newest is another instance, with a different host name */
};

/* Visitor for the instances at one address, of which the newest come first. Returns ERR_EXISTS to
 * stop at the first Eureka instance. */
static enum err compare_host_of_newest_instance(void *context,
                                                const struct registry_instance *other,
                                                enum registry_status status)
{
    struct shared_ip_host_name_check *search = context;
    struct eureka_instance newest;
    (void)status;
    if (other->origin != REGISTRY_ORIGIN_EUREKA) {
        return ERR_OK;
    }
    search->is_elsewhere = !bytes_eq(other->id, search->instance->id) &&
                           eureka_document_decode(other->document, &newest) &&
                           !bytes_eq_nocase(newest.texts[EUREKA_HOST], search->host);
    return ERR_EXISTS;
}

enum err eureka_must_list_by_host_name(struct table_txn *txn,
                                       const struct registry_instance *instance, struct bytes host,
                                       bool has_renewed, bool *ret_needs)
{
    struct shared_ip_host_name_check search = {.instance = instance, .host = host};
    bool is_shared = false;
    if (eureka_is_valid_address(host)) {
        TRY(catalog_ip_is_shared(txn, instance, &is_shared));
        if (!is_shared && has_renewed) {
            TRY(err_ignore(catalog_doubles(txn, instance, compare_host_of_newest_instance, &search),
                           ERR_EXISTS));
        }
    }
    *ret_needs = is_shared || search.is_elsewhere;
    return ERR_OK;
}
