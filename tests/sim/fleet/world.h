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
    uint64_t evaluations;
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
    uint64_t early_steps;
    uint64_t unverified;
    uint64_t phases[FLEET_PHASES];
    uint64_t run_states[FLEET_RUN_STATES];
};

enum release_flaw {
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
struct release_spec {
    enum release_flaw flaw;
    bool is_exclusive;
    bool is_single;   /* exclusive, or the sole writer of its volumes */
    bool stops_first; /* by rollout.order */
    bool is_portless;
    bool is_database;  /* a server that must be the only one on its one volume */
    bool reports_page; /* with FLAW_HANG: its nodes report that it has failed verify_route */
    bool is_adaptive;
    bool promotes_idle; /* rollout.low_traffic is promote */
    clk_ms step_ms;     /* the time of each canary step, if it is adaptive */
    bool has_command;
    bool has_migrated; /* its release command has succeeded */
    bool is_spread_by_zone;
    bool was_hurt;    /* a fault has made one of its instances crash */
    uint32_t volumes; /* a bit for each */
    uint32_t mib;
    uint32_t per_node;
    uint32_t parallel;
    uint32_t retries;
    bool is_on_each_node;
    clk_ms lease_ms;
};

/* A service or a job. */
struct sim_service {
    struct bytes name;
    bool is_job;
    bool is_exclusive; /* mostly */
    uint32_t load;
    enum rollout_canary_verdict verdict;
    bool is_clear; /* a pass is conclusive, and too few requests are none at all */
    bool is_dirty;
    clk_ms due_ms; /* of the leader's clock; 0: never */
    /* As the rows are: */
    struct fleet_service_desired_state service;
    struct fleet_rollout_state deployment; /* of its texts the lengths count */
    struct release_spec *specs[SPECS];     /* by release */
    uint32_t phases[SPECS];
    bool may_migrate[SPECS]; /* the release is no rollback, and its command has not started */
    uint32_t open_runs;
    uint32_t last_run;
    uint32_t stormy_runs;
    uint64_t scheduled_minute;
    uint32_t date_steps;          /* each of them may make one more run in the same minute */
    uint64_t run_index;           /* the log index before the latest run began */
    clk_ms move_failed_ms[HOSTS]; /* the leader's time of the last failed move to each; 0: none */
};

/* An instance: its rows, and what its node makes of them. */
struct sim_instance {
    struct sim_service *app;
    uint32_t number;
    struct release_spec *spec;
    bool has_row;
    struct fleet_instance row;
    struct fleet_instance_report reported;
    bool was_up; /* when the plan under way was made */
    /* The node's: */
    bool is_known;
    bool has_lease;
    bool is_claiming; /* it runs once, and starts when its node sees its committed report */
    bool has_started;
    struct fleet_instance_report is;
    bool runs;
    bool is_written_off; /* it has no lease, and its node was lost */
    bool is_abandoned;   /* its node was removed from the cluster */
    clk_ms next_ms;
    clk_ms lease_ms; /* NEVER: it is being renewed */
};

struct sim_node {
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

/* What a leader knew of a service's candidate when it made a plan. The times are by its clock. */
struct step_evidence {
    bool is_conclusive;
    bool is_idle;
    clk_ms now_ms;
    clk_ms led_ms;
};

struct pending_command {
    uint16_t kind; /* 0: free */
    clk_ms at_ms;
    struct buf body;
    struct sim_node *host; /* who waits for it */
    uint64_t leader;       /* of a plan */
    struct step_evidence evidence[APPS];
};

struct fault_profile {
    const char *name;
    uint32_t faults; /* a bit for each */
    bool is_tight;   /* machines are small */
    bool has_jobs;
    uint32_t exclusive_percent;
    bool has_volumes;
    bool has_orders;  /* releases set rollout.order */
    bool is_adaptive; /* most releases have the keys that `flotilla init` writes */
};

struct fleet_simulation {
    struct apply_sink sink; /* first: its callback finds the world by it */
    uint64_t seed;
    const struct fault_profile *profile;
    int verbose;
    struct sim_coverage *coverage;
    struct rnd rnd;
    uint64_t fingerprint;
    clk_ms now_ms; /* the true time */
    bool is_storm;
    bool are_flaws_fixed;
    /* The log: */
    struct table_mem *mem;
    struct table_txn txn;
    uint64_t index;
    clk_ms entry_ms;
    clk_ms applied_ms;
    struct buf record;
    struct buf changed; /* struct fleet_row, by the last entry */
    struct pending_command commands[COMMANDS];
    /* The leader: */
    uint64_t leader;
    clk_ms ahead_ms;        /* its clock, of the true time */
    int64_t date_offset_ms; /* the step of all wall clocks, which only schedules may notice */
    clk_ms led_ms;          /* the true time */
    clk_ms evaluate_ms;     /* when it evaluates the dirty services */
    clk_ms evaluated_ms;
    uint32_t idle_evaluations;
    bool is_planning;
    /* The node on which the last entry has ended the renewal of a lease in use, or NULL. */
    struct sim_node *lease_ended_on;
    bool has_revoked_lease; /* the last entry has begun the wait for the end of a lease in use */
    struct step_evidence *evidence; /* of the plan that is being made or applied */

    struct sim_node hosts[HOSTS];
    struct fleet_volume volumes[VOLUMES]; /* as the rows are */
    struct sim_service apps[APPS];
    uint32_t app_count;
    struct release_spec specs[SPECS];
    struct buf manifests[SPECS];
    struct sim_service *owners[SPECS];
    uint32_t spec_count;
    struct sim_instance procs[PROCS];
    uint32_t proc_count;
};

#define PROCS_FOREACH(w, p)                                                                        \
    for (struct sim_instance *p = (w)->procs; p < (w)->procs + (w)->proc_count; p++)
#define MUST(call) CHECK((call) == ERR_OK)

/* world.c */
void report_violation(const struct fleet_simulation *w, const char *format, ...)
    __attribute__((format(printf, 2, 3), noreturn));
void trace(const struct fleet_simulation *w, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
uint32_t random_between(struct fleet_simulation *w, uint32_t low, uint32_t high);
bool with_probability(struct fleet_simulation *w, uint32_t chance);
/* Mostly milliseconds; in the storm now and then seconds. */
clk_ms random_delay(struct fleet_simulation *w);
/* Its body is to be encoded. */
struct pending_command *propose(struct fleet_simulation *w, uint16_t kind);
/* NULL: all. */
void mark_dirty(struct fleet_simulation *w, struct sim_service *app);
void change_leader(struct fleet_simulation *w);
clk_ms unreachable_ms(const struct fleet_simulation *w, const struct sim_node *host);
struct sim_node *host_of(struct fleet_simulation *w, const struct sim_instance *proc);

/* nodes.c */
void host_schedule_sync(struct fleet_simulation *w, struct sim_node *host);
void host_sync(struct fleet_simulation *w, struct sim_node *host);
void host_partition(struct fleet_simulation *w, struct sim_node *host);
void host_heal(struct fleet_simulation *w, struct sim_node *host);
void host_reboot(struct fleet_simulation *w, struct sim_node *host);
/* A row of an instance or a report was written, or is no more. */
void proc_apply_row(struct fleet_simulation *w, struct sim_service *app,
                    const struct fleet_row *row, bool is_there);
void proc_step(struct fleet_simulation *w, struct sim_instance *proc);
void proc_crash(struct fleet_simulation *w, struct sim_instance *proc, bool gives_up);
void proc_flap(struct fleet_simulation *w, struct sim_instance *proc);

/* faults.c */
const struct fault_profile *profile_at(size_t place);
void set_up_simulation(struct fleet_simulation *w);
void inject_random_event(struct fleet_simulation *w);
/* May inject a fault at a moment when only a lease keeps two processes apart. */
void inject_fault_after_entry(struct fleet_simulation *w);

/* checks.c */
void record_available_instances(struct fleet_simulation *w);
void check_plan(struct fleet_simulation *w);
void check_node_capacity(struct fleet_simulation *w, const struct sim_instance *placed);
void check_start(struct fleet_simulation *w, const struct sim_instance *proc);
/* Before the row is the instance's. */
void check_desired_state(struct fleet_simulation *w, const struct sim_instance *p,
                         const struct fleet_instance *row);
void check_move(struct fleet_simulation *w, const struct sim_instance *placed);
/* Before the row is the service's. */
void check_step(struct fleet_simulation *w, const struct sim_service *app,
                const struct fleet_rollout_state *next);
/* `volume` is all zeros if the row was deleted. */
void check_volume(struct fleet_simulation *w, uint32_t place, const struct fleet_volume *volume);
void check_release(struct fleet_simulation *w, struct sim_service *app,
                   const struct fleet_row *row);
void check_run(struct fleet_simulation *w, struct sim_service *app, const struct fleet_row *row);
bool have_all_ended(struct fleet_simulation *w);
void check_steady_state(struct fleet_simulation *w);

#endif
