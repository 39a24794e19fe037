/* Lists the files that a running database server keeps. See shutdown_evidence.h.
 *
 * Sources: MongoDB's manual ("Recover a Standalone after an Unexpected Shutdown"), and the data
 * directories of PostgreSQL 15 and MariaDB 10.11 after a shutdown and after SIGKILL. */
#include "shutdown_evidence/shutdown_evidence.h"

static const struct {
    const char *system;
    const char *file;
} OPEN_FILES[] = {
    {"PostgreSQL", "postmaster.pid"},
    {"MySQL", "ibtmp1"},
    {"MongoDB", "mongod.lock"},
};

bool shutdown_evidence_exists(struct bytes system)
{
    for (size_t i = 0; i < COUNT_OF(OPEN_FILES); i++) {
        if (bytes_eq_str(system, OPEN_FILES[i].system)) {
            return true;
        }
    }
    return false;
}

bool shutdown_evidence_is_open_file(struct bytes path, uint64_t size)
{
    for (size_t slash; (slash = bytes_find(path, '/')) < path.len;) {
        path = bytes_from(path, slash + 1);
    }
    for (size_t i = 0; i < COUNT_OF(OPEN_FILES); i++) {
        if (size > 0 && bytes_eq_str(path, OPEN_FILES[i].file)) {
            return true;
        }
    }
    return false;
}
