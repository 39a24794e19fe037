/* Stores the configuration and state of alerting as settings (setting.h), so that they are
 * replicated, backed up and restored like any other setting. May be called on any thread.
 *
 * A setting's name is a prefix followed by the item's name, with '.' for '-'. */
#ifndef ALERT_RULES_ALERT_STORE_H
#define ALERT_RULES_ALERT_STORE_H

#include "setting/setting.h"

/* the common beginning of all prefixes */
#define ALERT_STORE_PREFIX "logs."

enum alert_store_item_kind {
    ALERT_ITEM_RULE,     /* rule.h */
    ALERT_ITEM_BUILTIN,  /* builtin_rules.h */
    ALERT_ITEM_RECEIVER, /* receiver.h */
    ALERT_ITEM_SILENCE,  /* silence.h */
    ALERT_ITEM_RECORD,   /* alert_journal.h, below feature level 4 */
    ALERT_ITEM_JOURNAL   /* alert_journal.h */
};

enum {
    ALERT_NAME_MAX = 54, /* maximum length of a name; its characters are a-z, 0-9, _ and - */
    /* first byte of the values that feature level 3 introduced */
    ALERT_STORE_VERSION = 3,
    ALERT_COMMAND_MAX = SETTING_LARGE_MAX + 128
};

/* Returns ERR_BAD_INPUT, with the reason in `note`, if `name` is not a valid name. */
ERR_CHECKED enum err alert_store_check_name(enum alert_store_item_kind item, struct bytes name,
                                            struct err_note *note);
/* These two write the bodies of SETTING_CMD_PUT and SETTING_CMD_REMOVE. A value that begins with
 * ALERT_STORE_VERSION or more needs feature level 3. */
ERR_CHECKED enum err alert_store_put_encode(enum alert_store_item_kind item, struct bytes name,
                                            struct bytes value, struct buf *to,
                                            struct err_note *note);
ERR_CHECKED enum err alert_store_remove_encode(enum alert_store_item_kind item, struct bytes name,
                                               struct buf *to, struct err_note *note);
/* Writes the body of a SETTING_CMD_PUT that takes effect only if the item has the value
 * `previous`. */
ERR_CHECKED enum err alert_store_replace_encode(enum alert_store_item_kind item, struct bytes name,
                                                struct bytes previous, struct bytes value,
                                                struct buf *to);

/* Returns an item's value, borrowed from the transaction, or ERR_NOT_FOUND. */
ERR_CHECKED enum err alert_store_get(struct table_txn *txn, enum alert_store_item_kind item,
                                     struct bytes name, struct bytes *ret_value);

typedef enum err alert_store_visit_fn(void *context, const char *name, struct bytes value);
/* Calls `visit` for each item of a kind, in order of name. */
ERR_CHECKED enum err alert_store_for_each(struct table_txn *txn, enum alert_store_item_kind item,
                                          alert_store_visit_fn *visit, void *context);
/* Likewise, for the items whose names begin with `prefix` and are not before `from`. Both are valid
 * names, or "". */
ERR_CHECKED enum err alert_store_for_range(struct table_txn *txn, enum alert_store_item_kind item,
                                           const char *prefix, const char *from,
                                           alert_store_visit_fn *visit, void *context);
/* True if `setting` is the name of a setting that stores an item of this kind. */
bool alert_store_is_item_setting(enum alert_store_item_kind item, struct bytes setting);

#endif
