/* Defines the constants and primitive types of Jute, the serialization of ZooKeeper's wire
 * protocol. The code is pure.
 *
 * jute/jute_request.h reads what clients send, and jute/jute_write.h writes what a server sends.
 * Source: zookeeper.jute and ZooDefs of ZooKeeper 3.8.
 *
 * A message is a frame: its length as an int, followed by that many bytes. All numbers are
 * big-endian.
 *
 *   int              4 bytes
 *   long             8 bytes
 *   boolean          1 byte
 *   buffer, ustring  length as an int (-1 for null), then the bytes
 *   vector           count as an int (-1 for null), then the items
 *
 * Everything that is read is borrowed from the frame. After an invalid length or a read past the
 * end of the frame, the `struct reader` stays in a failed state, so callers need to check only
 * once. */
#ifndef JUTE_JUTE_H
#define JUTE_JUTE_H

#include "bytes/bytes.h"

enum {
    JUTE_LENGTH_BYTES = 4, /* size of a frame's length prefix */
    /* Limit (bytes): A ZooKeeper request, as with the default of `jute.maxbuffer`. */
    JUTE_FRAME_MAX = 0xfffff,
    JUTE_PASSWORD_BYTES = 16,   /* size of a session's password */
    JUTE_REPLY_HEAD_BYTES = 16, /* xid, zxid, error */
};

enum jute_op {
    JUTE_NOTIFICATION = 0,
    JUTE_CREATE = 1,
    JUTE_DELETE = 2,
    JUTE_EXISTS = 3,
    JUTE_GET_DATA = 4,
    JUTE_SET_DATA = 5,
    JUTE_GET_ACL = 6,
    JUTE_SET_ACL = 7,
    JUTE_GET_CHILDREN = 8,
    JUTE_SYNC = 9,
    JUTE_PING = 11,
    JUTE_GET_CHILDREN2 = 12,
    JUTE_CHECK = 13,
    JUTE_MULTI = 14,
    JUTE_CREATE2 = 15,
    JUTE_RECONFIG = 16,
    JUTE_CHECK_WATCHES = 17,
    JUTE_REMOVE_WATCHES = 18,
    JUTE_CREATE_CONTAINER = 19,
    JUTE_CREATE_TTL = 21,
    JUTE_MULTI_READ = 22,
    JUTE_AUTH = 100,
    JUTE_SET_WATCHES = 101,
    JUTE_SASL = 102,
    JUTE_GET_EPHEMERALS = 103,
    JUTE_GET_ALL_CHILDREN_NUMBER = 104,
    JUTE_SET_WATCHES2 = 105,
    JUTE_ADD_WATCH = 106,
    JUTE_WHO_AM_I = 107,
    JUTE_CLOSE_SESSION = -11,
    JUTE_ERROR = -1, /* marks an error result in the response to a multi */
};

/* Reserved request IDs (xids) that have a special meaning. */
enum jute_xid {
    JUTE_XID_NOTIFICATION = -1,
    JUTE_XID_PING = -2,
    JUTE_XID_AUTH = -4,
    JUTE_XID_SET_WATCHES = -8
};

enum jute_error {
    JUTE_OK = 0,
    JUTE_SYSTEM_ERROR = -1,
    JUTE_RUNTIME_INCONSISTENCY = -2,
    JUTE_MARSHALLING_ERROR = -5,
    JUTE_UNIMPLEMENTED = -6,
    JUTE_BAD_ARGUMENTS = -8,
    JUTE_NO_NODE = -101,
    JUTE_NO_AUTH = -102,
    JUTE_BAD_VERSION = -103,
    JUTE_NO_CHILDREN_FOR_EPHEMERALS = -108,
    JUTE_NODE_EXISTS = -110,
    JUTE_NOT_EMPTY = -111,
    JUTE_SESSION_EXPIRED = -112,
    JUTE_INVALID_ACL = -114,
    JUTE_AUTH_FAILED = -115,
    JUTE_SESSION_MOVED = -118,
    JUTE_NOT_READ_ONLY = -119,
    JUTE_NO_WATCHER = -121,
    JUTE_RECONFIG_DISABLED = -123,
    JUTE_QUOTA_EXCEEDED = -125
};

enum jute_event {
    JUTE_EVENT_CREATED = 1,
    JUTE_EVENT_DELETED = 2,
    JUTE_EVENT_DATA_CHANGED = 3,
    JUTE_EVENT_CHILDREN_CHANGED = 4
};

enum {
    JUTE_STATE_CONNECTED = 3 /* the session state sent in every notification */
};

/* The mode flags of a create request. */
enum jute_create_mode {
    JUTE_PERSISTENT = 0,
    JUTE_EPHEMERAL = 1,
    JUTE_PERSISTENT_SEQUENTIAL = 2,
    JUTE_EPHEMERAL_SEQUENTIAL = 3,
    JUTE_CONTAINER = 4,
    JUTE_PERSISTENT_TTL = 5,
    JUTE_PERSISTENT_SEQUENTIAL_TTL = 6
};

/* The modes of a JUTE_ADD_WATCH request. */
enum jute_watch_mode {
    JUTE_WATCH_PERSISTENT = 0,
    JUTE_WATCH_RECURSIVE = 1
};

/* The watcher types of JUTE_CHECK_WATCHES and JUTE_REMOVE_WATCHES requests. */
enum jute_watcher_type {
    JUTE_WATCHER_CHILDREN = 1,
    JUTE_WATCHER_DATA = 2,
    JUTE_WATCHER_ANY = 3,
    JUTE_WATCHER_PERSISTENT = 4,
    JUTE_WATCHER_RECURSIVE = 5
};

static inline int32_t jute_read_int(struct reader *r)
{
    return (int32_t)__builtin_bswap32(read_u32(r));
}

static inline int64_t jute_read_long(struct reader *r)
{
    return (int64_t)__builtin_bswap64(read_u64(r));
}

/* Reads a boolean. Any value other than 0 or 1 fails the reader. */
bool jute_read_bool(struct reader *r);
/* Reads a buffer or ustring. Null yields an empty slice whose `data` is NULL; an empty value yields
 * a non-NULL `data`. */
struct bytes jute_read_buffer(struct reader *r);
/* Reads the item count of a vector; null yields 0. The count never exceeds what the frame could
 * hold, given items of at least `item_min` bytes. */
uint32_t jute_read_count(struct reader *r, size_t item_min);

#endif
