/* Formats the notes on cluster time in `flotilla status`. Nothing is printed in the usual case. */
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
    const json_t *clock = json_object_get(status, "clock");
    const json_int_t offset_ms = json_integer_value(json_object_get(clock, "offset_ms"));
    char text[TEXT_DURATION_MAX];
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
