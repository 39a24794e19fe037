/* Reads a zone's file from the time zone database, and appends its rules to a manifest. */
#include "zoneinfo/zoneinfo.h"

#include "file/file.h"
#include "timezone/timezone.h"

#include <stdio.h>
#include <unistd.h>

#define ZONEINFO_DIR "/usr/share/zoneinfo/"

enum {
    ZONE_PATH_MAX = 512,
    ZONE_FILE_MAX = 256 * 1024,
    FIELD_HEADER_BYTES = 3
};

/* The schema allows no dot in the name, so the path stays inside the database. */
static enum err read_zone_rules(struct bytes name, struct buf *to, struct err_note *note)
{
    char path[ZONE_PATH_MAX];
    struct buf file;
    struct err_note ignored = {{0}};
    (void)snprintf(path, sizeof(path), ZONEINFO_DIR "%.*s", BYTES_PRINT(name));
    buf_init(&file, ZONE_FILE_MAX);
    /* "localtime" is the zone of whichever node receives the request. */
    enum err err =
        bytes_eq_str(name, "localtime") ? ERR_NOT_FOUND : file_read(path, &file, &ignored);
    if (err == ERR_OK) {
        err = timezone_rules_of_file(buf_bytes(&file), to);
    }
    buf_done(&file);
    if (err == ERR_OK) {
        return ERR_OK;
    }
    return err_note_set(note, ERR_BAD_INPUT, "job.timezone: unknown time zone \"%.*s\": %s",
                        BYTES_PRINT(name),
                        access(ZONEINFO_DIR "UTC", R_OK) == 0
                            ? "use an IANA name such as Europe/Berlin (case-sensitive)"
                            : ZONEINFO_DIR " is missing: install the tzdata package");
}

enum err zoneinfo_add_rules_to_manifest(struct manifest *manifest, struct bytes *fields,
                                        struct arena *arena, struct err_note *note)
{
    /* The rules are the last field of a row. */
    const size_t given = manifest->timezone_rules.len;
    fields->len -= given > 0 ? FIELD_HEADER_BYTES + given : 0;
    manifest->timezone_rules.len = 0;
    if (manifest->job.timezone.len == 0) {
        return ERR_OK;
    }
    struct buf rules;
    buf_init(&rules, TIMEZONE_RULES_MAX);
    enum err err = read_zone_rules(manifest->job.timezone, &rules, note);
    const size_t len = fields->len + FIELD_HEADER_BYTES + rules.len;
    if (err == ERR_OK && len > SHAPE_BYTES_MAX) {
        err = err_note_set(note, ERR_TOO_LARGE, "the service file exceeds the limit of 1 MiB");
    }
    uint8_t *row = err == ERR_OK ? arena_alloc(arena, len) : NULL;
    if (row != NULL) {
        bytes_copy(row, *fields);
        row[fields->len] = MANIFEST_RULES_FIELD;
        put_u16(row + fields->len + 1, (uint16_t)rules.len);
        bytes_copy(row + len - rules.len, buf_bytes(&rules));
        manifest->timezone_rules = bytes_of(row + len - rules.len, rules.len);
        *fields = bytes_of(row, len);
    }
    buf_done(&rules);
    TRY(err);
    return row == NULL ? ERR_FULL : ERR_OK;
}
