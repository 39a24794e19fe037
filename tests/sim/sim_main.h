/* What the command line (sim_main.c) wants of a simulator: that of whole nodes (sim.h), or that of
 * the soft map (ap_store/world.h). */
#ifndef SIM_MAIN_H
#define SIM_MAIN_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    SIM_COUNTERS = 256
};

/* Nothing but counters of 64 bits, at most so many; those of several runs add up. */
struct sim_coverage;

size_t sim_profile_count(void);
const char *sim_profile_name(size_t profile);
/* The normal mix. */
size_t sim_profile_by_seed(uint64_t seed);
/* One run; a violation prints the reason and ends the process with status 1. Returns the
 * fingerprint of all events. */
uint64_t sim_run(uint64_t seed, size_t profile, int verbose, struct sim_coverage *coverage);
/* For the message of a crash: the run under way. */
void sim_describe(char *text, size_t size);
/* took: seconds. */
void sim_coverage_print(const struct sim_coverage *c, double took);

/* Of sim_main.c, for that. */
void sim_print_counter(const char *name, uint64_t count);

#endif
