/* Finds the receivers that refer to a secret. See receiver_secrets.h. */
#include "receiver_secrets/receiver_secrets.h"

#include "secret_text/secret_text.h"

#define PREFIX BYTES_LITERAL(RECEIVER_SETTING_PREFIX)

struct receiver_search {
    struct table_txn *txn;
    struct bytes path;
    struct bytes name; /* as in the setting's name, with "." for "-" */
};

static enum err test_receiver(void *context, struct bytes key, struct bytes row)
{
    (void)row;
    struct receiver_search *search = context;
    struct bytes value;
    TRY(setting_text(search->txn, key, &value));
    struct reader r = reader_of(value);
    if (read_u8(&r) == RECEIVER_VERSION_FIFTH &&
        secret_text_refers_to(read_blob(&r, value.len), search->path)) {
        search->name = bytes_from(key, PREFIX.len);
        return ERR_EXISTS;
    }
    return ERR_OK;
}

enum err receiver_find_with_secret(struct table_txn *txn, struct bytes path,
                                   char dest[SETTING_NAME_MAX])
{
    struct receiver_search search = {.txn = txn, .path = path};
    TRY(err_ignore(table_each(txn, TABLE_SETTINGS, PREFIX, test_receiver, &search), ERR_EXISTS));
    const size_t len = min_u64(search.name.len, SETTING_NAME_MAX - 1);
    for (size_t i = 0; i < len; i++) {
        dest[i] = (char)(search.name.data[i] == '.' ? '-' : search.name.data[i]);
    }
    dest[len] = '\0';
    return ERR_OK;
}
