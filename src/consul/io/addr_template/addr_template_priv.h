/* Declares the values and functions that the files of the address template module share. */
#ifndef ADDR_TEMPLATE_ADDR_TEMPLATE_PRIV_H
#define ADDR_TEMPLATE_ADDR_TEMPLATE_PRIV_H

#include "addr_template/addr_template.h"
#include "mem/mem.h"

enum {
    ADDR_ARGS_MAX = 8,
    ADDR_TEXT_MAX = 64 /* size of an attribute's text, including the NUL */
};

enum addr_value_kind {
    ADDR_TEXT,
    ADDR_NUMBER, /* decimal digits in `text`; a boolean is 0 or 1 */
    ADDR_LIST    /* a single address is a list of one */
};

/* Values are immutable, and point into the template or the arena. */
struct addr_value {
    enum addr_value_kind kind;
    struct bytes text;
    struct addr_list list;
};

/* The environment of one evaluation. Functions return ERR_FULL when the arena or `budget` is
 * exhausted, and ERR_BAD_INPUT with a note for any other failure. */
struct addr_eval_context {
    struct addr_list all;
    struct arena arena;
    uint64_t budget; /* remaining work, in the steps of regex_search */
    struct err_note *note;
};

/* Subtracts the cost of `count` operations on addresses from the budget. */
ERR_CHECKED enum err addr_charge_eval_steps(struct addr_eval_context *env, uint64_t count);
/* Calls the template function `name`. */
ERR_CHECKED enum err addr_call_function(struct addr_eval_context *env, struct bytes name,
                                        const struct addr_value *args, size_t count,
                                        struct addr_value *ret_value);
/* Returns whether a value counts as true: any value that is not empty or zero. */
bool addr_value_is_truthy(const struct addr_value *value);
/* Appends a value as text. A list becomes its addresses, separated by spaces. */
ERR_CHECKED enum err addr_print(struct addr_eval_context *env, const struct addr_value *value,
                                struct buf *to);

/* Formats the attribute `name` of an address, such as "address" or "name". */
ERR_CHECKED enum err addr_format_attribute(struct addr_eval_context *env,
                                           const struct addr_interface_address *entry,
                                           struct bytes name, char dest[ADDR_TEXT_MAX]);
/* Clears all but the first `bits` bits of an address. */
void addr_clear_host_bits(struct addr_interface_address *entry, unsigned bits);
/* Replaces `*list` with a copy in the arena, which the caller may change. */
ERR_CHECKED enum err addr_copy_list(struct addr_eval_context *env, struct addr_list *list);
/* Replaces `*list` with the addresses that match, or if `include` is false, that do not match. */
ERR_CHECKED enum err addr_include_or_exclude(struct addr_eval_context *env, struct bytes selector,
                                             struct bytes wanted, bool include,
                                             struct addr_list *list);
/* Replaces `*list` with a copy that is sorted by keys such as "default,-size". Is stable. */
ERR_CHECKED enum err addr_sort(struct addr_eval_context *env, struct bytes keys,
                               struct addr_list *list);

#endif
