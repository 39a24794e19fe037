/* Implements an intrusive doubly linked list. The link is embedded in the object, so linking never
 * allocates.
 *
 * The head of an empty list points to itself. A link that is not in a list also points to itself,
 * so list_remove may be called twice, and list_linked() can test for membership.
 *
 * A link must be zeroed, initialized or removed before it is inserted; any other insertion fails a
 * CHECK. So do not copy an initialized link, and do not abandon a head whose links are reused. */
#ifndef LIST_LIST_H
#define LIST_LIST_H

#include "check/check.h"

#include <stdbool.h>
#include <stddef.h>

struct list {
    struct list *next;
    struct list *prev;
};

/* Returns the `type` object whose field `member` is at `pointer`. */
#define CONTAINER_OF(pointer, type, member)                                                        \
    ((type *)(void *)((char *)(pointer) - offsetof(type, member)))

/* Like CONTAINER_OF, for a const object. */
#define CONTAINER_OF_CONST(pointer, type, member)                                                  \
    ((const type *)(const void *)((const char *)(pointer) - offsetof(type, member)))

#define LIST_FOREACH(link, head)                                                                   \
    for (struct list *link = (head)->next; link != (head); link = link->next)

/* Iterates over a list like LIST_FOREACH, but the loop body may remove the current link. */
#define LIST_FOREACH_SAFE(link, after, head)                                                       \
    for (struct list *link = (head)->next, *after = link->next; link != (head);                    \
         link = after, after = link->next)

static inline void list_init(struct list *link)
{
    link->next = link;
    link->prev = link;
}

static inline bool list_empty(const struct list *head)
{
    return head->next == head;
}

static inline bool list_linked(const struct list *link)
{
    return link->next != link;
}

/* True if the link is in no list. Unlike list_linked, this function accepts a zeroed link. */
static inline bool list_is_idle(const struct list *link)
{
    return link->next == link || link->next == NULL;
}

static inline void list_insert_before(struct list *link, struct list *where)
{
    CHECK(list_is_idle(link));
    CHECK(where->prev->next == where); /* fails if a link was reset while it was in this list */
    link->prev = where->prev;
    link->next = where;
    where->prev->next = link;
    where->prev = link;
}

static inline void list_push_back(struct list *head, struct list *link)
{
    list_insert_before(link, head);
}

static inline void list_push_front(struct list *head, struct list *link)
{
    list_insert_before(link, head->next);
}

static inline void list_remove(struct list *link)
{
    link->prev->next = link->next;
    link->next->prev = link->prev;
    list_init(link);
}

/* Removes the link from the list that holds it, if any, and appends it to `head`. */
static inline void list_move_to_tail(struct list *head, struct list *link)
{
    list_remove(link);
    list_push_back(head, link);
}

/* Removes and returns the first link, or NULL. */
static inline struct list *list_pop_front(struct list *head)
{
    struct list *link = head->next;
    if (link == head) {
        return NULL;
    }
    list_remove(link);
    return link;
}

/* Returns the `type` object that contains `link`, or NULL if `link` is the head of the list. */
#define LIST_ENTRY_AT(type, link, head, member)                                                    \
    ((link) == (head) ? NULL : CONTAINER_OF(link, type, member))

/* Iterates over the objects of a list. Declares `entry` as a pointer to `type`, whose field
 * `member` is the link. */
/* NOLINTBEGIN(bugprone-macro-parentheses): a type in a declaration cannot be parenthesized. */
#define LIST_FOREACH_ENTRY(type, entry, head, member)                                              \
    for (type *entry = LIST_ENTRY_AT(type, (head)->next, head, member); entry != NULL;             \
         entry = LIST_ENTRY_AT(type, entry->member.next, head, member))

/* Iterates like LIST_FOREACH_ENTRY, but the loop body may remove or free the current object. */
#define LIST_FOREACH_ENTRY_SAFE(type, entry, head, member)                                         \
    for (type *entry = LIST_ENTRY_AT(type, (head)->next, head, member), *entry##_after = NULL;     \
         entry != NULL &&                                                                          \
         (entry##_after = LIST_ENTRY_AT(type, entry->member.next, head, member), true);            \
         entry = entry##_after)

/* Removes the first object and runs the loop body for it, until the list is empty. The body may
 * change the list. */
#define LIST_DRAIN(type, entry, head, member)                                                      \
    for (type * entry; (entry = LIST_ENTRY_AT(type, (head)->next, head, member)) != NULL &&        \
                       (list_remove(&entry->member), true);)
/* NOLINTEND(bugprone-macro-parentheses) */

#endif
