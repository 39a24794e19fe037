/* Finds the keys in a JSON line from which the `json` stage makes each label name. Logs Drilldown
 * needs these paths to filter in its JSON view. */
#include "loki_api/loki_api_priv.h"
#include "json/json_scan.h"

enum {
    PATH_DEPTH_MAX = 16,
    PATH_BYTES_MAX = 1024
};

struct path_walk {
    struct json_scan scan;
    struct census *paths;
    struct buf joined; /* the keys that lead to the current value, each after a '_' */
    struct buf path;   /* the same keys, each as a blob */
    struct buf name;
};

static void add_current_path(struct path_walk *walk)
{
    walk->name.len = 0;
    if (label_name_sanitize(bytes_from(buf_bytes(&walk->joined), 1), &walk->name) == ERR_OK) {
        const struct bytes name = census_keep(walk->paths, buf_bytes(&walk->name));
        const struct bytes path = census_keep(walk->paths, buf_bytes(&walk->path));
        census_add(walk->paths, (struct census_row){.key = {name, path}});
    }
}

static void walk_json_object(struct path_walk *walk)
{
    const size_t joined_len = walk->joined.len;
    const size_t path_len = walk->path.len;
    json_scan_object(&walk->scan);
    for (struct bytes key; json_scan_key(&walk->scan, &key);) {
        struct writer joined = writer_of(&walk->joined);
        struct writer path = writer_of(&walk->path);
        write_u8(&joined, '_');
        write_raw(&joined, key);
        write_blob(&path, key);
        /* The path syntax of the `json` stage has no escape for a quote. */
        const bool is_usable = joined.err == ERR_OK && path.err == ERR_OK && key.len > 0 &&
                               bytes_find(key, '"') == key.len;
        const bool is_object = json_scan_peek(&walk->scan) == JSON_SCAN_OBJECT;
        if (is_usable && is_object && walk->scan.depth < PATH_DEPTH_MAX) {
            walk_json_object(walk);
        } else if (json_scan_skip(&walk->scan).len > 0 && is_usable && !is_object) {
            add_current_path(walk);
        }
        walk->joined.len = joined_len;
        walk->path.len = path_len;
    }
}

void loki_find_json_paths(struct bytes line, struct census *paths)
{
    uint8_t *room = mem_alloc(line.len + 1);
    struct path_walk walk = {.scan = json_scan_of(line, room), .paths = paths};
    buf_init(&walk.joined, PATH_BYTES_MAX);
    buf_init(&walk.path, PATH_BYTES_MAX);
    buf_init(&walk.name, PATH_BYTES_MAX);
    walk_json_object(&walk);
    buf_done(&walk.name);
    buf_done(&walk.path);
    buf_done(&walk.joined);
    mem_free(room);
}

void loki_write_json_path(struct json_out *out, struct bytes path)
{
    json_out_array(out);
    for (struct reader from = reader_of(path); reader_left(&from) > 0;) {
        json_out_bytes(out, read_blob(&from, PATH_BYTES_MAX));
    }
    json_out_array_end(out);
}
