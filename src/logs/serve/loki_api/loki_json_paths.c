/* Finds the keys in a JSON line from which the `json` stage makes each label name. Logs Drilldown
 * needs these paths to filter in its JSON view. */
#include "loki_api/loki_api_priv.h"
#include "json/json_scan.h"

enum {
    PATH_DEPTH_MAX = 16,
    PATH_BYTES_MAX = 1024
};

struct json_path_finder {
    struct json_scan scan;
    struct label_counts *paths;
    struct buf joined; /* the keys that lead to the current value, each after a '_' */
    struct buf path;   /* the same keys, each as a blob */
    struct buf name;
};

static void add_current_path(struct json_path_finder *finder)
{
    finder->name.len = 0;
    if (label_name_sanitize(bytes_from(buf_bytes(&finder->joined), 1), &finder->name) == ERR_OK) {
        const struct bytes name = label_counts_copy_text(finder->paths, buf_bytes(&finder->name));
        const struct bytes path = label_counts_copy_text(finder->paths, buf_bytes(&finder->path));
        label_counts_add(finder->paths, (struct label_pair_count){.key = {name, path}});
    }
}

static void walk_json_object(struct json_path_finder *finder)
{
    const size_t joined_len = finder->joined.len;
    const size_t path_len = finder->path.len;
    json_scan_object(&finder->scan);
    for (struct bytes key; json_scan_key(&finder->scan, &key);) {
        struct writer joined = writer_of(&finder->joined);
        struct writer path = writer_of(&finder->path);
        write_u8(&joined, '_');
        write_raw(&joined, key);
        write_blob(&path, key);
        /* The path syntax of the `json` stage has no escape for a quote. */
        const bool is_usable = joined.err == ERR_OK && path.err == ERR_OK && key.len > 0 &&
                               bytes_find(key, '"') == key.len;
        const bool is_object = json_scan_peek(&finder->scan) == JSON_SCAN_OBJECT;
        if (is_usable && is_object && finder->scan.depth < PATH_DEPTH_MAX) {
            walk_json_object(finder);
        } else if (json_scan_skip(&finder->scan).len > 0 && is_usable && !is_object) {
            add_current_path(finder);
        }
        finder->joined.len = joined_len;
        finder->path.len = path_len;
    }
}

void loki_find_json_paths(struct bytes line, struct label_counts *paths)
{
    uint8_t *scratch = mem_alloc(line.len + 1);
    struct json_path_finder finder = {.scan = json_scan_of(line, scratch), .paths = paths};
    buf_init(&finder.joined, PATH_BYTES_MAX);
    buf_init(&finder.path, PATH_BYTES_MAX);
    buf_init(&finder.name, PATH_BYTES_MAX);
    walk_json_object(&finder);
    buf_done(&finder.name);
    buf_done(&finder.path);
    buf_done(&finder.joined);
    mem_free(scratch);
}

void loki_write_json_path(struct json_out *out, struct bytes path)
{
    json_out_array(out);
    for (struct reader from = reader_of(path); reader_left(&from) > 0;) {
        json_out_bytes(out, read_blob(&from, PATH_BYTES_MAX));
    }
    json_out_array_end(out);
}
