/* The simulator of the fleet: core/rollout's plans and core/fleet's rows, with modelled nodes and a
 * virtual clock.
 *
 * Place: tests. Everything follows from the seed. A run is a storm of faults and orders; then the
 * nodes heal, and every release and run must end; then the programs heal, and all must come to
 * rest.
 *
 *   world.c   the log, the leader, the run
 *   nodes.c   instances as their nodes run them
 *   faults.c  profiles, what people do, and what goes wrong
 *   checks.c  the invariants */
#ifndef SIM_FLEET_WORLD_H
#define SIM_FLEET_WORLD_H

#include "fleet/fleet_volume.h"
#include "rnd/rnd.h"
#include "rollout/rollout.h"
#include "sim_main.h"

enum {
    HOSTS = 5, /* their ids are 1 to that */
    APPS = 3,
    SPECS = 64,
    PROCS = 256,
    COMMANDS = 64,
    TASKS = 5,
    VOLUMES = 2, /* named "a" and "b" */
    LOST_MS = 15000,
    MIB = 1024 * 1024
};

#define NEVER UINT64_MAX

struct sim_coverage {
    uint64_t runs;
    uint64_t looks;
    uint64_t plans;
    uint64_t plans_refused;
    uint64_t instances;
    uint64_t exclusive_starts;
    uint64_t leases_over;
    uint64_t volume_starts;
    uint64_t volume_switches;
    uint64_t adopted;
    uint64_t warmed;
    uint64_t without_surge;
    uint64_t scheduled;
    uint64_t commands;
    uint64_t commands_lost;
    uint64_t moves;
    uint64_t moves_failed;
    uint64_t phases[FLEET_PHASES];
    uint64_t run_states[FLEET_RUN_STATES];
};

enum flaw {
    FLAW_NONE,
    FLAW_GATE,
    FLAW_COMMAND, /* the release command fails */
    FLAW_SMOKE,
    FLAW_CRASH,    /* before it is ready; a task fails */
    FLAW_HANG,     /* it never is ready; a task never begins */
    FLAW_UNUSABLE, /* no node can start it */
    FLAW_LATE,     /* it crashes after a while */
    FLAW_ANSWERS,  /* only its requests tell */
    FLAWS
};

/* One hash: its first byte is the place here. */
struct spec {
    enum flaw flaw;
    bool is_exclusive;
    bool is_portless;
    bool has_command;
    bool has_migrated; /* its release command has succeeded */
    bool is_spread_by_zone;
    bool was_hurt;    /* a fault has made one of its instances crash */
    uint32_t volumes; /* a bit for each */
    uint32_t mib;
    uint32_t per_node;
    uint32_t parallel;
    uint32_t retries;
    clk_ms lease_ms;
};

/* A service or a job. */
struct app {
    struct bytes name;
    bool is_job;
    bool is_exclusive; /* mostly */
    uint32_t load;
    enum rollout_canary_verdict verdict;
    bool is_dirty;
    clk_ms due_ms; /* of the leader's clock; 0: never */
    /* As the rows are: */
    struct fleet_service service;
    struct fleet_deployment deployment; /* of its texts the lengths count */
    struct spec *specs[SPECS];          /* by release */
    uint32_t phases[SPECS];
    bool may_migrate[SPECS]; /* the release is no rollback, and its command has not started */
    uint32_t open_runs;
    uint32_t last_run;
    uint32_t stormy_runs;
    uint64_t scheduled_minute;
    uint32_t date_steps;          /* each of them may make one more run in the same minute */
    clk_ms move_failed_ms[HOSTS]; /* the leader's time of the last failed move to each; 0: none */
};

/* An instance: its rows, and what its node makes of them. */
struct proc {
    struct app *app;
    uint32_t number;
    struct spec *spec;
    bool has_row;
    struct fleet_instance row;
    struct fleet_report reported;
    bool was_up; /* when the plan under way was made */
    /* The node's: */
    bool is_known;
    bool has_lease;
    struct fleet_report is;
    bool runs;
    bool is_written_off; /* it has no lease, and its node was lost */
    bool is_abandoned;   /* its node was removed from the cluster */
    clk_ms next_ms;
    clk_ms lease_ms; /* NEVER: it is being renewed */
};

struct host {
    bool is_member;
    bool is_draining;
    bool has_offered;
    bool is_proposing;
    bool is_broken;                         /* no replacement becomes ready on it */
    struct rollout_outage_history presence; /* the leader's */
    uint32_t mib;
    clk_ms cut_ms;  /* since when; 0: it is not */
    clk_ms sync_ms; /* when it next reads the rows */
};

struct command {
    uint16_t kind; /* 0: free */
    clk_ms at_ms;
    struct buf body;
    struct host *host; /* who waits for it */
    uint64_t leader;   /* of a plan */
};

struct profile {
    const char *name;
    uint32_t faults; /* a bit for each */
    bool is_tight;   /* machines are small */
    bool has_jobs;
    uint32_t exclusive_percent;
    bool has_volumes;
};

struct world {
    struct apply_sink sink; /* first: its callback finds the world by it */
    uint64_t seed;
    const struct profile *profile;
    int verbose;
    struct sim_coverage *coverage;
    struct rnd rnd;
    uint64_t fingerprint;
    clk_ms now_ms; /* the true time */
    bool is_storm;
    bool are_flaws_mended;
    /* The log: */
    struct table_mem *mem;
    struct table_txn txn;
    uint64_t index;
    clk_ms entry_ms;
    clk_ms applied_ms;
    struct buf record;
    struct buf changed; /* struct fleet_row, by the last entry */
    struct command commands[COMMANDS];
    /* The leader: */
    uint64_t leader;
    clk_ms ahead_ms;        /* its clock, of the true time */
    int64_t date_offset_ms; /* the step of all wall clocks, which only schedules may notice */
    clk_ms led_ms;          /* the true time */
    clk_ms look_ms;         /* when it evaluates the dirty services */
    clk_ms looked_ms;
    uint32_t idle_looks;
    bool is_planning;

    struct host hosts[HOSTS];
    struct fleet_volume volumes[VOLUMES]; /* as the rows are */
    struct app apps[APPS];
    uint32_t app_count;
    struct spec specs[SPECS];
    struct buf manifests[SPECS];
    struct app *owners[SPECS];
    uint32_t spec_count;
    struct proc procs[PROCS];
    uint32_t proc_count;
};

#define PROCS_FOREACH(w, p) for (struct proc *p = (w)->procs; p < (w)->procs + (w)->proc_count; p++)
#define MUST(call)          CHECK((call) == ERR_OK)

/* world.c */
void violation(const struct world *w, const char *format, ...)
    __attribute__((format(printf, 2, 3), noreturn));
void trace(const struct world *w, const char *format, ...) __attribute__((format(printf, 2, 3)));
uint32_t pick(struct world *w, uint32_t low, uint32_t high);
bool percent(struct world *w, uint32_t chance);
/* Mostly milliseconds; in the storm now and then seconds. */
clk_ms some_delay(struct world *w);
/* Its body is to be encoded. */
struct command *propose(struct world *w, uint16_t kind);
/* NULL: all. */
void mark_dirty(struct world *w, struct app *app);
void change_leader(struct world *w);
clk_ms silence_of(const struct world *w, const struct host *host);
struct host *host_of(struct world *w, const struct proc *proc);

/* nodes.c */
void host_wake(struct world *w, struct host *host);
void host_sync(struct world *w, struct host *host);
void host_cut(struct world *w, struct host *host);
void host_heal(struct world *w, struct host *host);
void host_reboot(struct world *w, struct host *host);
/* A row of an instance or a report was written, or is no more. */
void proc_follow(struct world *w, struct app *app, const struct fleet_row *row, bool is_there);
void proc_step(struct world *w, struct proc *proc);
void proc_crash(struct world *w, struct proc *proc, bool gives_up);
void proc_flap(struct world *w, struct proc *proc);

/* faults.c */
const struct profile *profile_at(size_t place);
void set_stage(struct world *w);
void do_something(struct world *w);

/* checks.c */
void note_who_is_up(struct world *w);
void check_plan(struct world *w);
void check_room(struct world *w, const struct proc *placed);
void check_start(struct world *w, const struct proc *proc);
/* Before the row is the instance's. */
void check_wish(struct world *w, const struct proc *p, const struct fleet_instance *row);
void check_move(struct world *w, const struct proc *placed);
/* `volume` is all zeros if the row was deleted. */
void check_volume(struct world *w, uint32_t place, const struct fleet_volume *volume);
void check_release(struct world *w, struct app *app, const struct fleet_row *row);
void check_run(struct world *w, struct app *app, const struct fleet_row *row);
bool have_all_ended(struct world *w);
void check_rest(struct world *w);

#endif
