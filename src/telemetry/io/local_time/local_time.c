/* Reads this machine's clock and time zone database. See local_time.h. */
#include "local_time/local_time.h"

#include "clk/clk_now.h"
#include "file/file.h"
#include "timezone/timezone.h"

#include <stdio.h>

enum {
    ZONE_NAME_MAX = 128,
    ZONE_FILE_MAX = 256 * 1024
};

enum err local_time_load_zone(struct bytes name, struct buf *to)
{
    char path[2 * ZONE_NAME_MAX];
    struct buf file;
    /* Without a dot in the name, the path stays inside the database. */
    if (name.len > ZONE_NAME_MAX || bytes_find(name, '.') < name.len ||
        bytes_find(name, 0) < name.len) {
        return ERR_NOT_FOUND;
    }
    (void)snprintf(path, sizeof(path), "/usr/share/zoneinfo/%.*s", BYTES_PRINT(name));
    buf_init(&file, ZONE_FILE_MAX);
    enum err err = file_read(path, &file, NULL);
    if (err == ERR_OK) {
        err = timezone_rules_of_file(buf_bytes(&file), to);
    }
    buf_done(&file);
    return err;
}

static int64_t unix_time_now_ns(void)
{
    return (int64_t)CLK_MS(clk_wall_ms());
}

const struct ql_clock_and_zone_provider LOCAL_TIME_HOST = {unix_time_now_ns, local_time_load_zone};
