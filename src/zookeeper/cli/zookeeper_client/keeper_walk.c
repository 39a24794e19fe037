/* Walking over a tree, with many requests under way.
 *
 * What is still to do is a stack of paths: a node to look at, or a node whose children are to be
 * listed. What is on top is asked for while there is room under way; answers come in the order of
 * the questions, and put what follows from them on top. So a node is visited before anything below
 * it, and the stack holds the lists on the way to where the walk is, not the whole tree. While the
 * visitor is busy, the server goes on with what it was asked. */
#include "zookeeper_client/keeper.h"

enum {
    STACK_MAX = 512 * 1024 * 1024,
    ASKED_MAX = 128,               /* items under way */
    ASKED_FIRST = 16,              /* until the size of nodes is known */
    ASKED_BYTES = 4 * 1024 * 1024, /* of answers, as far as those before tell */
    ITEM_TAIL = 5                  /* behind each path: its length u32, the task u8 */
};

enum task {
    TASK_LOOK,
    TASK_LIST
};

struct item {
    struct bytes path;
    enum task task;
};

struct walk {
    struct keeper *keeper;
    const struct keeper_walk *wants;
    struct buf stack;
    struct buf asked; /* what is under way: length u32, task u8, path ... */
    size_t heard;     /* bytes of it that are over */
    size_t asked_count;
    size_t asked_max;
    uint64_t mean_bytes; /* of the last answers */
    struct buf path;     /* of a child */
    struct buf data;     /* of a node, while its access list is awaited */
    struct err_note *note;
};

static enum err push(struct buf *to, struct bytes path, enum task task)
{
    uint8_t tail[ITEM_TAIL];
    put_u32(tail, (uint32_t)path.len);
    tail[4] = (uint8_t)task;
    enum err err = buf_append(to, path);
    return err == ERR_OK ? buf_append(to, bytes_of(tail, sizeof(tail))) : err;
}

/* The topmost; it stays in memory until the next push. */
static struct item pop(struct buf *from)
{
    CHECK(from->len >= ITEM_TAIL);
    const uint8_t *tail = from->data + from->len - ITEM_TAIL;
    size_t len = get_u32(tail);
    struct item item = {.path = bytes_of(tail - len, len), .task = (enum task)tail[4]};
    from->len -= ITEM_TAIL + len;
    return item;
}

static void ask(struct walk *w, const struct item *item)
{
    struct jute_request request = {.op = w->wants->whole ? JUTE_GET_CHILDREN2 : JUTE_GET_CHILDREN,
                                   .path = item->path};
    if (item->task == TASK_LOOK) {
        request.op = w->wants->whole ? JUTE_GET_DATA : JUTE_EXISTS;
    }
    keeper_ask(w->keeper, &request);
    if (item->task == TASK_LOOK && w->wants->whole) {
        request.op = JUTE_GET_ACL;
        keeper_ask(w->keeper, &request);
    }
}

/* ---- answers --------------------------------------------------------------------------------- */

static enum err bad_answer(const struct walk *w)
{
    return err_note_set(w->note, ERR_BAD_INPUT, "the server sent a malformed response");
}

static enum err tell(struct walk *w, const struct keeper_node *node)
{
    return node->error == JUTE_NO_NODE ? ERR_OK : w->wants->visit(w->wants->context, node, w->note);
}

/* The data comes an answer before the access list: so it is copied. */
static enum err hear_whole(struct walk *w, struct keeper_node *node)
{
    struct jute_answer answer;
    enum err err = keeper_hear(w->keeper, &answer, w->note);
    if (err != ERR_OK) {
        return err;
    }
    node->error = answer.error;
    buf_clear(&w->data);
    if (answer.error == JUTE_OK) {
        struct bytes data = jute_read_buffer(&answer.body);
        err = buf_append(&w->data, data);
        node->stat = jute_read_stat(&answer.body);
        node->data = data.len > 0 ? buf_bytes(&w->data) : data; /* null and empty differ */
    }
    if (!reader_ok(&answer.body)) {
        return bad_answer(w);
    }
    if (err == ERR_OK) {
        err = keeper_hear(w->keeper, &answer, w->note);
    }
    if (err != ERR_OK || node->error != JUTE_OK) {
        return err;
    }
    node->error = answer.error;
    node->acl = jute_read_acls(&answer.body);
    return reader_ok(&answer.body) || node->error != JUTE_OK ? ERR_OK : bad_answer(w);
}

static enum err hear_stat(struct walk *w, struct keeper_node *node)
{
    struct jute_answer answer;
    enum err err = keeper_hear(w->keeper, &answer, w->note);
    if (err != ERR_OK) {
        return err;
    }
    node->error = answer.error;
    node->stat = answer.error == JUTE_OK ? jute_read_stat(&answer.body) : node->stat;
    return reader_ok(&answer.body) ? ERR_OK : bad_answer(w);
}

static enum err look(struct walk *w, struct bytes path)
{
    struct keeper_node node = {.path = path};
    enum err err = w->wants->whole ? hear_whole(w, &node) : hear_stat(w, &node);
    if (err == ERR_OK) {
        err = tell(w, &node);
    }
    bool more =
        err == ERR_OK && !w->wants->alone && node.error == JUTE_OK && node.stat.children > 0;
    return more ? push(&w->stack, path, TASK_LIST) : err;
}

static enum err list(struct walk *w, struct bytes path)
{
    struct jute_answer answer;
    enum err err = keeper_hear(w->keeper, &answer, w->note);
    if (err != ERR_OK || answer.error != JUTE_OK) {
        const struct keeper_node node = {.path = path, .error = answer.error};
        return err == ERR_OK ? tell(w, &node) : err;
    }
    uint32_t count = jute_read_count(&answer.body, sizeof(int32_t));
    for (uint32_t i = 0; i < count && err == ERR_OK; i++) {
        struct bytes name = jute_read_buffer(&answer.body);
        buf_clear(&w->path);
        err = buf_printf(&w->path, "%.*s/%.*s", path.len == 1 ? 0 : (int)path.len,
                         (const char *)path.data, BYTES_PRINT(name));
        err = err == ERR_OK ? push(&w->stack, buf_bytes(&w->path), TASK_LOOK) : err;
    }
    /* The stat is of the same moment as the list. */
    uint32_t counted = w->wants->whole ? (uint32_t)jute_read_stat(&answer.body).children : count;
    if (err != ERR_OK || !reader_ok(&answer.body)) {
        return err != ERR_OK ? err : bad_answer(w);
    }
    return count >= counted
               ? ERR_OK
               : err_note_set(w->note, ERR_MISMATCH,
                              "the server counts %u children but lists only %u of %.*s", counted,
                              count, BYTES_PRINT(path));
}

/* ---- the window ------------------------------------------------------------------------------ */

static enum err ask_more(struct walk *w)
{
    struct writer to = writer_of(&w->asked);
    if (w->heard * 2 > w->asked.len) {
        buf_consume(&w->asked, w->heard);
        w->heard = 0;
    }
    while (w->asked_count < w->asked_max && w->stack.len > 0) {
        struct item item = pop(&w->stack);
        ask(w, &item);
        write_u32(&to, (uint32_t)item.path.len);
        write_u8(&to, (uint8_t)item.task);
        write_raw(&to, item.path);
        w->asked_count++;
    }
    return to.err;
}

/* Large nodes: fewer at once, for the sake of the server that has to keep the answers. */
static void choose_window(struct walk *w, size_t bytes)
{
    w->mean_bytes = (7 * w->mean_bytes + bytes) / 8;
    uint64_t fits = ASKED_BYTES / (w->mean_bytes + 1);
    size_t more = w->asked_max < ASKED_MAX ? w->asked_max + 1 : ASKED_MAX;
    w->asked_max = fits < 1 ? 1 : fits < more ? (size_t)fits : more;
}

/* The oldest item under way. */
static enum err hear_one(struct walk *w)
{
    struct reader r = reader_of(bytes_from(buf_bytes(&w->asked), w->heard));
    size_t len = read_u32(&r);
    enum task task = (enum task)read_u8(&r);
    struct bytes path = read_raw(&r, len);
    CHECK(reader_ok(&r));
    buf_clear(&w->data);
    enum err err = task == TASK_LOOK ? look(w, path) : list(w, path);
    w->heard += ITEM_TAIL + len;
    w->asked_count--;
    choose_window(w, w->data.len);
    return err;
}

enum err keeper_walk(struct keeper *keeper, struct bytes path, const struct keeper_walk *walk,
                     struct err_note *note)
{
    struct walk w = {.keeper = keeper, .wants = walk, .note = note, .asked_max = ASKED_FIRST};
    buf_init(&w.stack, STACK_MAX);
    buf_init(&w.asked, STACK_MAX);
    buf_init(&w.path, KEEPER_ANSWER_MAX);
    buf_init(&w.data, KEEPER_ANSWER_MAX);
    enum err err = push(&w.stack, path, TASK_LOOK);
    while (err == ERR_OK && w.stack.len + w.asked_count > 0) {
        err = ask_more(&w);
        err = err == ERR_OK ? hear_one(&w) : err;
    }
    buf_done(&w.stack);
    buf_done(&w.asked);
    buf_done(&w.path);
    buf_done(&w.data);
    return err == ERR_FULL && note->text[0] == '\0'
               ? err_note_set(note, err, "a list of znodes is too large to fit in memory")
               : err;
}
