/* Formats the warnings about wrong wall clocks in `flotilla status`. Nothing is printed if all
 * clocks are correct. */
#include "cli/cli_priv.h"
#include "clk/clk_now.h"
#include "fleet_cli/fleet_cli.h"

#include <stdlib.h>

/* Formats the absolute value of the clock offset `ms`, for example "40d" or "2h05m". */
static const char *format_clock_offset(json_int_t ms, char dest[TEXT_DURATION_MAX])
{
    return cli_fleet_format_age(clk_wall_ms() + (uint64_t)llabs(ms), dest);
}

enum err cli_add_clocks(const json_t *status, struct buf *to)
{
    const json_t *members = json_object_get(status, "members");
    const json_t *clock = json_object_get(status, "clock");
    const json_int_t offset_ms = json_integer_value(json_object_get(clock, "offset_ms"));
    char text[TEXT_DURATION_MAX];
    for (size_t i = 0; i < json_array_size(members); i++) {
        const json_t *member = json_array_get(members, i);
        const json_int_t skew_ms = json_integer_value(json_object_get(member, "clock_skew_ms"));
        if (json_is_string(json_object_get(member, "clock_skewed_since"))) {
            TRY(buf_printf(to,
                           "clock skew: the clock of %s is %s %s the quorum's and is ignored; "
                           "check its time synchronization\n",
                           client_text(member, "name"), format_clock_offset(skew_ms, text),
                           skew_ms > 0 ? "ahead of" : "behind"));
        }
    }
    if (offset_ms != 0) {
        TRY(buf_printf(to,
                       "clock: the date has stepped %s by %s in total; timeouts and retention "
                       "are not affected\n",
                       offset_ms > 0 ? "forward" : "back", format_clock_offset(offset_ms, text)));
    }
    if (json_is_false(json_object_get(clock, "usable"))) {
        TRY(buf_printf(to, "clock: writes wait until a quorum of voters confirms the time\n"));
    }
    return ERR_OK;
}
