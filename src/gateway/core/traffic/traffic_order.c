/* Traffic: an operator's orders to breakers.
 *
 * Place: core; see traffic.h. */
#include "route/route.h"
#include "traffic/traffic_priv.h"

enum {
    WAS_INSTANCE_MAX = 512, /* replaces TRAFFIC_INSTANCE_MAX below SHAPE_LARGE_LEVEL */
    KEY_MAX = TRAFFIC_KEY_MAX + 1 + TRAFFIC_INSTANCE_MAX,
    ROW_BYTES = 2
};

static bool order_ok(const struct traffic_order *order)
{
    return route_service_fault(order->service) == NULL &&
           order->instance.len <= TRAFFIC_INSTANCE_MAX &&
           memchr(order->service.data, 0, order->service.len) == NULL &&
           order->order <= BREAKER_FORCED_CLOSED;
}

uint8_t traffic_order_version(const struct traffic_order *order)
{
    return order->service.len > ROUTE_WAS_SERVICE_MAX || order->instance.len > WAS_INSTANCE_MAX
               ? SHAPE_LARGE_LEVEL
               : TRAFFIC_BODY_FIRST;
}

enum err traffic_order_encode(const struct traffic_order *order, struct buf *to)
{
    if (!order_ok(order)) {
        return ERR_BAD_INPUT;
    }
    struct writer w = writer_of(to);
    write_u8(&w, traffic_order_version(order));
    write_blob(&w, order->service);
    write_blob(&w, order->instance);
    write_u8(&w, order->order);
    return w.err;
}

enum err traffic_order_decode(struct bytes key, struct bytes value, struct traffic_order *ret_order)
{
    size_t end = bytes_find(key, 0);
    struct traffic_order order = {.service = bytes_of(key.data, end)};
    if (end < key.len) {
        order.instance = bytes_from(key, end + 1);
    }
    if (value.len != ROW_BYTES || value.data[0] != TRAFFIC_ROW_VERSION) {
        return ERR_CORRUPT;
    }
    order.order = value.data[1];
    if (!order_ok(&order) || order.order == BREAKER_AUTO || (end + 1 == key.len)) {
        return ERR_CORRUPT;
    }
    *ret_order = order;
    return ERR_OK;
}

static enum err count_row(void *context, struct bytes key, struct bytes value)
{
    (void)key;
    (void)value;
    uint32_t *count = context;
    (*count)++;
    return ERR_OK;
}

static enum err put(struct apply *a, struct bytes key, uint8_t order)
{
    const uint8_t row[ROW_BYTES] = {TRAFFIC_ROW_VERSION, order};
    struct bytes old;
    uint32_t count = 0;
    enum err err = table_get(a->txn, TABLE_ORDERS, key, &old);
    if (err == ERR_NOT_FOUND) {
        err = table_each(a->txn, TABLE_ORDERS, (struct bytes){NULL, 0}, count_row, &count);
    }
    if (err == ERR_OK && count >= TRAFFIC_ORDERS_MAX) {
        return apply_refuse(a, ERR_FULL, "too many circuit breakers have a manual override");
    }
    return err == ERR_OK ? apply_put(a, TABLE_ORDERS, key, bytes_of(row, sizeof(row))) : err;
}

enum err traffic_apply_order(struct apply *a, struct reader *r, uint8_t version)
{
    uint8_t key[KEY_MAX];
    struct bytes old;
    struct traffic_order order = {.service = read_blob(r, TRAFFIC_KEY_MAX)};
    order.instance = read_blob(r, TRAFFIC_INSTANCE_MAX);
    order.order = read_u8(r);
    if (!apply_body_whole(r) || !order_ok(&order) || traffic_order_version(&order) > version) {
        return apply_refuse(a, ERR_BAD_INPUT, "the circuit breaker command is malformed");
    }
    struct bytes whole = bytes_of(key, order.service.len);
    memcpy(key, order.service.data, order.service.len);
    if (order.instance.len > 0) {
        key[whole.len] = 0;
        memcpy(key + whole.len + 1, order.instance.data, order.instance.len);
        whole.len += 1 + order.instance.len;
    }
    a->result->value = 1;
    if (order.order != BREAKER_AUTO) {
        return put(a, whole, order.order);
    }
    enum err err = table_get(a->txn, TABLE_ORDERS, whole, &old);
    return err == ERR_OK          ? apply_delete(a, TABLE_ORDERS, whole)
           : err == ERR_NOT_FOUND ? ERR_OK
                                  : err;
}
