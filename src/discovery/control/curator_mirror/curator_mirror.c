/* Schedules the mirroring of instances into znodes: tracks which services must be compared, and
 * proposes their steps. */
#include "curator_mirror/curator_mirror.h"

#include "catalog/catalog_with_state.h"
#include "controller/controller.h"
#include "curator_mirror/curator_mirror_priv.h"
#include "log/log.h"
#include "mem/mem.h"
#include "node/node_ext.h"

#define SOON CLK_MS(2)
#define TURN CLK_MS(2) /* how long to work before yielding to the other controllers */
#define TICK CLK_S(1)

enum {
    UNDER_WAY_MAX = 32, /* steps in flight, each for a different service */
    /* The number of ticks between full scans. A full scan finds znode names that clients have given
     * up. A new leader does its first LOOKS_NEW scans more often, to catch late steps of the
     * previous leader. */
    TICKS_APART = 60,
    TICKS_APART_NEW = 3,
    LOOKS_NEW = 4,
    /* Rejections before backing off. Two steps may create the same parent znode, or it may just be
     * being deleted. */
    TRIES_AT_ONCE = 3
};

/* A service whose znodes may differ from the catalog. There are at most as many tasks as services
 * in the catalog and the znode tree. */
struct task {
    struct map_node by_owner;
    struct list link;
    struct list *queue; /* the queue that holds the task, unless its step is in flight */
    struct curator_mirror *mirror;
    struct node_proposal proposal;
    bool is_under_way;
    uint32_t refusals; /* consecutive rejected steps */
    uint64_t owner;
    size_t key_len; /* 0 if only the service's znodes are known, not its name */
    uint8_t key[REGISTRY_NAME_MAX];
};

/* The state of the mirror, owned by the controller thread. Each task is in one of the three queues,
 * or has a step in flight. A node that is not the leader drops its tasks. */
struct curator_mirror {
    struct controller controller;
    struct loop_timer work;
    struct loop_timer tick;
    bool is_on;     /* this node is the leader, and a mirror root is configured */
    bool all_due;   /* a full scan of all services is needed */
    uint32_t ticks; /* ticks since the last full scan */
    uint32_t looks; /* periodic full scans since the last leader change */
    clk_ns started;
    struct map tasks;
    struct list due;
    struct list unseen;  /* tasks from a full scan; they have lower priority than `due` */
    struct list resting; /* tasks to retry at the next tick */
    uint32_t under_way;
    struct buf command;
};

static void on_work(struct loop_timer *timer);

static void work_in(struct curator_mirror *mirror, clk_ns time)
{
    loop_timer_ensure(mirror->controller.loop, &mirror->work, time, on_work);
}

/* ---- tasks ----------------------------------------------------------------------------------- */

static bool task_eq(const struct map_node *node, const void *key)
{
    return CONTAINER_OF_CONST(node, struct task, by_owner)->owner == *(const uint64_t *)key;
}

static void queue_task(struct task *task, struct list *queue)
{
    list_move_back(queue, &task->link);
    task->queue = queue;
}

/* Finds the task for this owner id, or creates and queues it. A task whose step is in flight need
 * not be queued, because it is compared again afterwards. */
static struct task *task_of(struct curator_mirror *mirror, uint64_t owner)
{
    struct map_node *found = map_find(&mirror->tasks, hash_u64(owner), task_eq, &owner);
    if (found != NULL) {
        return CONTAINER_OF(found, struct task, by_owner);
    }
    struct task *task = mem_alloc(sizeof(*task));
    task->mirror = mirror;
    task->owner = owner;
    map_insert(&mirror->tasks, &task->by_owner, hash_u64(owner));
    list_init(&task->link);
    queue_task(task, &mirror->unseen);
    return task;
}

static struct task *task_of_service(struct curator_mirror *mirror, struct bytes key)
{
    struct task *task = task_of(mirror, curator_mirror_owner_of(key));
    CHECK(key.len > 0 && key.len <= sizeof(task->key));
    memcpy(task->key, key.data, key.len);
    task->key_len = key.len;
    return task;
}

static void drop_task(struct task *task)
{
    struct curator_mirror *mirror = task->mirror;
    if (task->is_under_way) {
        node_propose_cancel(mirror->controller.edge, &task->proposal);
        mirror->under_way--;
    }
    list_remove(&task->link);
    map_remove(&mirror->tasks, &task->by_owner);
    mem_free(task);
}

static void drop_tasks(struct curator_mirror *mirror)
{
    for (struct map_node *node = map_next(&mirror->tasks, NULL); node != NULL;) {
        struct task *task = CONTAINER_OF(node, struct task, by_owner);
        node = map_next(&mirror->tasks, node);
        drop_task(task);
    }
    map_done(&mirror->tasks);
    map_init(&mirror->tasks, 0);
}

/* ---- steps ----------------------------------------------------------------------------------- */

static void on_step_done(struct node_proposal *proposal, enum err err,
                         const struct node_result *result)
{
    struct task *task = CONTAINER_OF(proposal, struct task, proposal);
    struct curator_mirror *mirror = task->mirror;
    bool is_refused = err == ERR_OK && result->verdict.err != ERR_OK;
    task->is_under_way = false;
    task->refusals = is_refused ? task->refusals + 1 : 0;
    mirror->under_way--;
    if (task->refusals == TRIES_AT_ONCE) {
        log_event(LOG_MIRROR_REFUSED, "service=%.*s reason=%s",
                  BYTES_PRINT(bytes_of(task->key, task->key_len)), err_name(result->verdict.err));
    }
    bool rests = err != ERR_OK || task->refusals >= TRIES_AT_ONCE;
    queue_task(task, rests ? &mirror->resting : &mirror->due);
    work_in(mirror, 0);
}

static void take_step(struct task *task, struct curator_mirror_plan plan)
{
    const struct node_call call = {.principal = BYTES_LITERAL("system:mirror")};
    struct curator_mirror *mirror = task->mirror;
    plan.owner = task->owner;
    plan.key = bytes_of(task->key, task->key_len);
    task->proposal.done = on_step_done;
    enum err err = curator_mirror_plan_step(&plan);
    if (err == ERR_OK && plan.count > 0) {
        err = node_propose(mirror->controller.edge, &call, TREE_CMD_CHANGE, buf_bytes(plan.command),
                           &task->proposal);
        task->is_under_way = err == ERR_OK;
    }
    if (task->is_under_way) {
        mirror->under_way++;
    } else if (err != ERR_OK || plan.has_kept) {
        queue_task(task, &mirror->resting);
    } else {
        drop_task(task);
    }
}

/* ---- scanning -------------------------------------------------------------------------------- */

struct sweep {
    struct curator_mirror *mirror;
    struct table_txn *strong;
    struct bytes folder; /* parent path of the previous znode */
};

static enum err note_service(void *context, const struct registry_service *service)
{
    (void)task_of_service(context, service->key);
    return ERR_OK;
}

static enum err note_node(void *context, struct bytes path)
{
    struct sweep *sweep = context;
    struct tree_node node;
    if (bytes_eq(tree_parent(path), sweep->folder)) {
        return ERR_OK;
    }
    sweep->folder = tree_parent(path);
    TRY(tree_get(sweep->strong, path, &node));
    (void)task_of(sweep->mirror, node.stat.owner);
    return ERR_OK;
}

static enum err make_all_due(struct curator_mirror *mirror, const struct curator_mirror_plan *plan)
{
    struct sweep sweep = {.mirror = mirror, .strong = plan->strong};
    if (plan->roots->any) {
        TRY(registry_services(plan->catalog, note_service, mirror));
    }
    return tree_mirrored(plan->strong, note_node, &sweep);
}

static bool has_work(const struct curator_mirror *mirror)
{
    return (!list_empty(&mirror->due) || !list_empty(&mirror->unseen)) &&
           mirror->under_way < UNDER_WAY_MAX;
}

/* Runs the queued tasks until the deadline `until`. Each task runs at most once, although it may be
 * queued again meanwhile. */
static void take_queue(struct list *queue, const struct curator_mirror_plan *plan, clk_ns until)
{
    const struct list *last = queue->prev;
    for (bool more = !list_empty(queue); more && loop_clock() < until;) {
        struct list *link = list_pop_front(queue);
        struct task *task = CONTAINER_OF(link, struct task, link);
        const struct curator_mirror *mirror = task->mirror;
        more = link != last;
        take_step(task, *plan);
        more = more && mirror->under_way < UNDER_WAY_MAX;
    }
}

static enum err take_steps(void *context, const struct node_snapshot *strong,
                           const struct node_snapshot *catalog)
{
    struct curator_mirror *mirror = context;
    struct curator_mirror_roots roots;
    struct curator_mirror_plan plan = {.strong = strong->txn,
                                       .catalog = catalog->txn,
                                       .roots = &roots,
                                       .command = &mirror->command};
    enum err err = curator_mirror_roots_get(strong->txn, &roots);
    plan.keeps =
        roots.any && loop_now(mirror->controller.loop) < mirror->started + CATALOG_SETTLING_TIME;
    mirror->is_on = roots.any;
    if (err == ERR_OK && mirror->all_due) {
        err = make_all_due(mirror, &plan);
        mirror->all_due = false;
        mirror->ticks = 0;
    }
    clk_ns until = loop_clock() + TURN;
    if (err == ERR_OK && has_work(mirror)) {
        take_queue(&mirror->due, &plan, until);
    }
    if (err == ERR_OK && has_work(mirror)) {
        take_queue(&mirror->unseen, &plan, until);
    }
    return err;
}

/* Runs a batch of steps, and then pauses for at least as long as the batch took. A later tick
 * retries anything that failed. */
static void on_work(struct loop_timer *timer)
{
    struct curator_mirror *mirror = CONTAINER_OF(timer, struct curator_mirror, work);
    clk_ns began = loop_clock();
    if (!node_is_leader(mirror->controller.node) ||
        node_level(mirror->controller.node) < TREE_BODY_NEWEST) {
        mirror->is_on = false;
        mirror->all_due = true;
        drop_tasks(mirror);
        return;
    }
    enum err err = catalog_read_with_state(mirror->controller.edge, take_steps, mirror);
    buf_recycle(&mirror->command, 0);
    if (err == ERR_OK && has_work(mirror)) {
        clk_ns took = loop_clock() - began;
        work_in(mirror, took + (took > SOON ? took : SOON));
    }
}

static void on_tick(struct loop_timer *timer)
{
    struct curator_mirror *mirror = CONTAINER_OF(timer, struct curator_mirror, tick);
    while (!list_empty(&mirror->resting)) {
        queue_task(CONTAINER_OF(mirror->resting.next, struct task, link), &mirror->due);
    }
    if (++mirror->ticks >= (mirror->looks < LOOKS_NEW ? TICKS_APART_NEW : TICKS_APART)) {
        mirror->all_due = true;
        mirror->looks += mirror->looks < LOOKS_NEW ? 1 : 0;
    }
    if (mirror->all_due || has_work(mirror)) {
        work_in(mirror, 0);
    }
    loop_timer_after(mirror->controller.loop, timer, TICK, on_tick);
}

static void look_at_all(struct curator_mirror *mirror)
{
    mirror->all_due = true;
    work_in(mirror, SOON);
}

static void on_root_changed(struct controller *controller, const struct apply_change *change)
{
    (void)change;
    look_at_all(CONTAINER_OF(controller, struct curator_mirror, controller));
}

static void on_catalog_changed(struct controller *controller, const struct apply_change *change)
{
    struct curator_mirror *mirror = CONTAINER_OF(controller, struct curator_mirror, controller);
    if (mirror->is_on && change->below) {
        look_at_all(mirror);
    } else if (mirror->is_on) {
        struct task *task = task_of_service(mirror, change->key);
        if (!task->is_under_way && task->queue != &mirror->due && task->refusals < TRIES_AT_ONCE) {
            queue_task(task, &mirror->due);
        }
        work_in(mirror, SOON);
    }
}

static void on_mirror_upset(struct controller *controller, enum node_event event)
{
    struct curator_mirror *mirror = CONTAINER_OF(controller, struct curator_mirror, controller);
    mirror->looks = event == NODE_EVENT_LEADER ? 0 : mirror->looks;
    look_at_all(mirror);
}

/* ---- start and stop -------------------------------------------------------------------------- */

static void open_mirror(struct controller *controller)
{
    struct curator_mirror *mirror = CONTAINER_OF(controller, struct curator_mirror, controller);
    list_init(&mirror->due);
    list_init(&mirror->unseen);
    list_init(&mirror->resting);
    buf_init(&mirror->command, CURATOR_MIRROR_COMMAND_MAX);
    controller_watch(controller, 0, TABLE_SETTINGS, BYTES_LITERAL("zookeeper."), on_root_changed);
    controller_watch(controller, CATALOG_GROUP, TABLE_SERVICES, bytes_of(NULL, 0),
                     on_catalog_changed);
    mirror->started = loop_now(controller->loop);
    mirror->all_due = true;
    on_tick(&mirror->tick);
}

static void close_mirror(struct controller *controller)
{
    struct curator_mirror *mirror = CONTAINER_OF(controller, struct curator_mirror, controller);
    loop_timer_cancel(controller->loop, &mirror->work);
    loop_timer_cancel(controller->loop, &mirror->tick);
    drop_tasks(mirror);
    map_done(&mirror->tasks);
    buf_done(&mirror->command);
    controller_end(controller);
}

enum err curator_mirror_start(struct node *node, struct curator_mirror **ret_mirror)
{
    static const struct controller_kind kind = {open_mirror, on_mirror_upset, close_mirror};
    struct curator_mirror *mirror = mem_alloc(sizeof(*mirror));
    enum err err = controller_start(&mirror->controller, node, &kind);
    *ret_mirror = err == ERR_OK ? mirror : NULL;
    return err;
}

void curator_mirror_stop(struct curator_mirror *mirror, void (*on_stopped)(void *self), void *self)
{
    controller_stop(&mirror->controller, on_stopped, self);
}
