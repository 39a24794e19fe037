/* Builds netlink requests and waits for their results. Source: netlink(7). */
#include "network/network_priv.h"

#include <errno.h>
#include <linux/netlink.h>
#include <linux/rtnetlink.h>
#include <net/if.h>
#include <unistd.h>

static void append_aligned(struct netlink_request *request, struct bytes bytes)
{
    CHECK(request->len + NLMSG_ALIGN(bytes.len) <= sizeof(request->data));
    bytes_copy(request->data + request->len, bytes);
    request->len += NLMSG_ALIGN(bytes.len);
}

void netlink_begin(struct netlink_request *request, uint16_t type, uint16_t flags,
                   struct bytes head)
{
    const struct nlmsghdr header = {.nlmsg_type = type,
                                    .nlmsg_flags = (uint16_t)(NLM_F_REQUEST | NLM_F_ACK | flags)};
    *request = (struct netlink_request){0};
    append_aligned(request, bytes_of(&header, sizeof(header)));
    append_aligned(request, head);
}

size_t netlink_put_attribute(struct netlink_request *request, uint16_t type, struct bytes value)
{
    const size_t offset = request->len;
    const struct nlattr header = {(uint16_t)(sizeof(header) + value.len), type};
    append_aligned(request, bytes_of(&header, sizeof(header)));
    append_aligned(request, value);
    return offset;
}

void netlink_put_u32(struct netlink_request *request, uint16_t type, uint32_t value)
{
    (void)netlink_put_attribute(request, type, bytes_of(&value, sizeof(value)));
}

void netlink_end_nested(struct netlink_request *request, size_t offset)
{
    put_u16(request->data + offset, (uint16_t)(request->len - offset));
}

bool netlink_call(int protocol, struct netlink_request *request)
{
    /* Longer replies are truncated, since only the result matters. */
    struct {
        struct nlmsghdr header;
        int error;
    } reply = {0};

    const int fd = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, protocol);
    if (fd < 0) {
        return false;
    }
    put_u32(request->data, (uint32_t)request->len);
    bool ok = send(fd, request->data, request->len, 0) >= 0;
    while (ok && reply.header.nlmsg_type != NLMSG_ERROR) {
        ok = recv(fd, &reply, sizeof(reply), 0) >= 0;
    }
    const int cause = ok ? -reply.error : errno;
    (void)close(fd);
    errno = cause;
    return cause == 0;
}

/* Returns false after the last reply. */
static bool visit_replies(struct bytes rest, void (*visit)(void *context, struct bytes payload),
                          void *context)
{
    while (rest.len >= sizeof(struct nlmsghdr)) {
        struct nlmsghdr header;
        memcpy(&header, rest.data, sizeof(header));
        if (header.nlmsg_type == NLMSG_DONE || header.nlmsg_type == NLMSG_ERROR ||
            header.nlmsg_len < sizeof(header) || header.nlmsg_len > rest.len) {
            return false;
        }
        visit(context, bytes_of(rest.data + sizeof(header), header.nlmsg_len - sizeof(header)));
        rest = bytes_from(rest, min_u64(NLMSG_ALIGN(header.nlmsg_len), rest.len));
    }
    return true;
}

void netlink_dump(int protocol, struct netlink_request *request, uint8_t *buffer, size_t size,
                  void (*visit)(void *context, struct bytes payload), void *context)
{
    const int fd = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, protocol);
    if (fd < 0) {
        return;
    }
    put_u32(request->data, (uint32_t)request->len);
    bool has_more = send(fd, request->data, request->len, 0) >= 0;
    while (has_more) {
        const ssize_t got = recv(fd, buffer, size, 0);
        has_more = got > 0 && visit_replies(bytes_of(buffer, (size_t)got), visit, context);
    }
    (void)close(fd);
}

struct bytes netlink_find_attribute(struct bytes attributes, uint16_t type)
{
    while (attributes.len >= sizeof(struct nlattr)) {
        struct nlattr header;
        memcpy(&header, attributes.data, sizeof(header));
        if (header.nla_len < sizeof(header) || header.nla_len > attributes.len) {
            break;
        }
        if ((header.nla_type & NLA_TYPE_MASK) == type) {
            return bytes_of(attributes.data + sizeof(header), header.nla_len - sizeof(header));
        }
        attributes =
            bytes_from(attributes, min_u64(NLMSG_ALIGN((size_t)header.nla_len), attributes.len));
    }
    return bytes_of(NULL, 0);
}

bool netlink_set_link_option(const char *name, uint16_t option, uint32_t value)
{
    const struct ifinfomsg head = {.ifi_flags = IFF_UP, .ifi_change = IFF_UP};
    const struct bytes nothing = bytes_of(NULL, 0);
    struct netlink_request request;
    netlink_begin(&request, RTM_SETLINK, 0, bytes_of(&head, sizeof(head)));
    (void)netlink_put_attribute(&request, IFLA_IFNAME, bytes_of(name, strlen(name) + 1));
    const size_t families = netlink_put_attribute(&request, IFLA_AF_SPEC, nothing);
    const size_t family = netlink_put_attribute(&request, AF_INET, nothing);
    const size_t settings = netlink_put_attribute(&request, IFLA_INET_CONF, nothing);
    netlink_put_u32(&request, option, value);
    netlink_end_nested(&request, settings);
    netlink_end_nested(&request, family);
    netlink_end_nested(&request, families);
    return netlink_call(NETLINK_ROUTE, &request);
}
