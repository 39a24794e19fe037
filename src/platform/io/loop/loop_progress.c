/* Keeps the list of running loops. See loop_progress.h. */
#include "loop/loop_progress.h"

#include "mutex/mutex.h"

#include <unistd.h>

static pthread_mutex_t running_lock = PTHREAD_MUTEX_INITIALIZER;
static struct list running = {&running, &running};
static _Thread_local const char *thread_name = "helper thread";
static _Thread_local bool is_thread_urgent;

void loop_progress_name_thread(const char *name, bool is_urgent)
{
    thread_name = name;
    is_thread_urgent = is_urgent;
}

void loop_progress_add(struct loop_progress *progress, struct loop *loop)
{
    *progress = (struct loop_progress){
        .loop = loop, .thread = gettid(), .name = thread_name, .is_urgent = is_thread_urgent};
    mutex_lock(&running_lock);
    list_push_back(&running, &progress->link);
    mutex_unlock(&running_lock);
}

void loop_progress_remove(struct loop_progress *progress)
{
    mutex_lock(&running_lock);
    list_remove(&progress->link);
    mutex_unlock(&running_lock);
}

void loop_progress_each(void (*visit)(struct loop_progress *progress))
{
    mutex_lock(&running_lock);
    LIST_FOREACH (link, &running) {
        visit(CONTAINER_OF(link, struct loop_progress, link));
    }
    mutex_unlock(&running_lock);
}
