/* What the runs have covered, for people. */
#include "sim.h"

#include <stdio.h>

_Static_assert(sizeof(struct sim_coverage) <= SIM_COUNTERS * sizeof(uint64_t), "they fit");

/* How fast, and how much happens. */
static void print_rates(const struct sim_coverage *c, double took)
{
    uint64_t operations = c->writes_ok + c->writes_refused + c->writes_unknown + c->reads_ok +
                          c->reads_failed + c->stale_reads;
    uint64_t faults = 0;
    for (int i = 0; i < SIM_FAULTS; i++) {
        faults += c->faults[i];
    }
    double simulated = (double)c->virtual_ms / 1e3;
    printf("%llu runs, %.0f s simulated in %.1f s: %.0f events per second\n",
           (unsigned long long)c->runs, simulated, took, (double)c->steps / took);
    if (c->runs > 0) {
        printf("per simulated second: %.0f client operations, %.1f faults\n",
               (double)operations / simulated, (double)faults / simulated);
    }
}

static void print_streams(const struct sim_coverage *c)
{
    sim_print_counter("messages stored", c->messages);
    sim_print_counter("duplicates refused", c->duplicates);
    sim_print_counter("deliveries", c->deliveries);
    sim_print_counter("redeliveries", c->redeliveries);
    sim_print_counter("dead letters", c->dead_letters);
    sim_print_counter("replayed", c->replays);
    sim_print_counter("purges", c->purges);
    sim_print_counter("streams deleted", c->streams_deleted);
    sim_print_counter("messages fetched", c->messages_fetched);
    sim_print_counter("messages skipped", c->messages_skipped);
    sim_print_counter("messages saved", c->messages_saved);
}

void sim_coverage_print(const struct sim_coverage *c, double took)
{
    print_rates(c, took);
    for (int i = 0; i < SIM_FAULTS; i++) {
        sim_print_counter(sim_fault_name((enum sim_fault)i), c->faults[i]);
    }
    sim_print_counter("dooms met", c->dooms);
    sim_print_counter("frames", c->frames);
    sim_print_counter("frames lost", c->frames_lost);
    sim_print_counter("frames doubled", c->frames_doubled);
    sim_print_counter("frames reordered", c->frames_reordered);
    sim_print_counter("connections", c->connections);
    sim_print_counter("distrusted", c->distrusted);
    sim_print_counter("old copies that caught up", c->caught_up);
    sim_print_counter("elections", c->elections);
    sim_print_counter("starts", c->starts);
    sim_print_counter("torn tails", c->torn);
    sim_print_counter("damaged groups", c->damaged);
    sim_print_counter("repairs", c->repairs);
    sim_print_counter("logs given up", c->logs_given_up);
    sim_print_counter("leaders left a hanging disk", c->gave_way);
    sim_print_counter("snapshots written", c->snapshots_written);
    sim_print_counter("snapshots sent", c->snapshots_sent);
    sim_print_counter("snapshots installed", c->snapshots_installed);
    sim_print_counter("bytes carried forward", c->carried);
    sim_print_counter("entries committed", c->entries);
    sim_print_counter("writes acknowledged", c->writes_ok);
    sim_print_counter("writes refused", c->writes_refused);
    sim_print_counter("writes unknown", c->writes_unknown);
    sim_print_counter("consistent reads", c->reads_ok);
    sim_print_counter("begun in a lease", c->reads_in_lease);
    sim_print_counter("reads failed", c->reads_failed);
    sim_print_counter("stale reads", c->stale_reads);
    sim_print_counter("responses between nodes", c->responses);
    sim_print_counter("to an earlier process", c->responses_outdated);
    sim_print_counter("restores", c->restores);
    sim_print_counter("raises of the level", c->raises);
    sim_print_counter("old programs refused", c->refused);
    sim_print_counter("sessions", c->sessions);
    sim_print_counter("moves of sessions", c->session_moves);
    sim_print_counter("locks acquired", c->locks);
    sim_print_counter("renewals that counted", c->lock_renewals);
    print_streams(c);
    sim_print_counter("events of watches", c->watch_events);
    sim_print_counter("told when back", c->watches_missed);
    sim_print_counter("histories undecided", c->undecided);
    sim_print_counter("members joined", c->joins);
    sim_print_counter("members left", c->leaves);
    sim_print_counter("promotions", c->promotions);
    sim_print_counter("demotions", c->demotions);
    sim_print_counter("disks replaced", c->replaced);
    sim_print_counter("joint configurations", c->joints);
    sim_print_counter("leaders removed", c->leaders_removed);
    sim_print_counter("removed nodes came back", c->returns);
    sim_print_counter("quiet groups, s", c->quiet_ms / 1000);
    sim_print_counter("groups founded", c->groups_founded);
    sim_print_counter("wishes for groups", c->wishes);
    sim_print_counter("their members changed", c->moves);
    sim_print_counter("their leaders moved", c->leads_moved);
    sim_print_counter("replicas opened", c->replicas_opened);
    sim_print_counter("replicas closed", c->replicas_closed);
    sim_print_counter("plans ended", c->plans_done);
    if (c->plans_done > 0) {
        sim_print_counter("ms to a plan's end, mean", c->plans_ms / c->plans_done);
    }
}
