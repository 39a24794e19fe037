/* Validates and looks up custom error pages. */
#include "route/route_error_page.h"

#include "text/text.h"

const char *route_validate_error_status(struct bytes text)
{
    uint64_t status = 0;
    bool ok = text.len == 3 && (text.data[0] == '4' || text.data[0] == '5') &&
              (bytes_eq_str(bytes_from(text, 1), "xx") || text_parse_u64(text, &status) == ERR_OK);
    return ok ? NULL : "expected a status from 400 to 599, 4xx or 5xx";
}

const char *route_validate_error_page(struct bytes text)
{
    return bytes_find(text, '<') < text.len
               ? NULL
               : "an error page must be HTML, such as <h1>Not found</h1>, not a file name or a URL";
}

struct bytes route_error_page(const struct shape_list *pages, uint16_t status)
{
    char digits[TEXT_U64_MAX];
    const struct bytes exact = text_u64(status, digits);
    struct bytes page = {NULL, 0};
    for (uint32_t i = 0; i < pages->count; i++) {
        const struct shape_item *item = &pages->at[i];
        if (bytes_eq(item->name, exact)) {
            return item->text;
        }
        if (item->name.data[0] == exact.data[0] && item->name.data[1] == 'x') {
            page = item->text;
        }
    }
    return page;
}
