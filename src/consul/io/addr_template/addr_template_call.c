/* Implements the functions of address templates: those of go-sockaddr, and the built-in functions
 * of Go's templates that are used with them. */
#include "addr_template/addr_template_priv.h"

#include "text/text.h"

enum {
    RESULT_MAX = 64 * 1024
};

struct function_call {
    struct addr_eval_context *env;
    struct bytes name;
    const struct addr_value *args;
    size_t count;
    struct addr_list list; /* the list argument, or all addresses if the function has none */
    struct buf text;       /* the result of a function that returns a text or a number */
};

bool addr_value_is_truthy(const struct addr_value *value)
{
    return value->kind == ADDR_LIST     ? value->list.count > 0
           : value->kind == ADDR_NUMBER ? !bytes_eq_str(value->text, "0")
                                        : value->text.len > 0;
}

static enum err join_attribute_values(struct addr_eval_context *env, struct addr_list list,
                                      struct bytes attribute, struct bytes separator,
                                      struct buf *to)
{
    for (size_t i = 0; i < list.count; i++) {
        char text[ADDR_TEXT_MAX];
        TRY(addr_format_attribute(env, &list.at[i], attribute, text));
        TRY(buf_append(to, i > 0 ? separator : BYTES_LITERAL("")));
        TRY(buf_append(to, bytes_of_str(text)));
    }
    return ERR_OK;
}

enum err addr_print(struct addr_eval_context *env, const struct addr_value *value, struct buf *to)
{
    return value->kind == ADDR_LIST
               ? join_attribute_values(env, value->list, BYTES_LITERAL("address"),
                                       BYTES_LITERAL(" "), to)
               : buf_append(to, value->text);
}

/* Parses the argument at `index` as an integer with an optional sign. */
static enum err parse_integer_argument(const struct function_call *call, size_t index,
                                       int64_t *ret_number)
{
    struct bytes text = call->args[index].text;
    bool is_negative = bytes_has_prefix(text, BYTES_LITERAL("-"));
    bool has_sign = is_negative || bytes_has_prefix(text, BYTES_LITERAL("+"));
    uint64_t number = 0;
    if (text_parse_u64(bytes_from(text, has_sign ? 1 : 0), &number) != ERR_OK ||
        number > INT64_MAX) {
        return err_note_set(call->env->note, ERR_BAD_INPUT, "\"%.*s\" is not a whole number",
                            BYTES_PRINT(text));
    }
    *ret_number = is_negative ? -(int64_t)number : (int64_t)number;
    return ERR_OK;
}

/* ---- sources of addresses -------------------------------------------------------------------- */

static enum err filter_addresses(struct function_call *call, const char *selector,
                                 const char *wanted, bool include)
{
    return addr_include_or_exclude(call->env, bytes_of_str(selector), bytes_of_str(wanted), include,
                                   &call->list);
}

static enum err call_all_interfaces(struct function_call *call)
{
    (void)call;
    return ERR_OK;
}

static enum err call_default_interfaces(struct function_call *call)
{
    TRY(addr_sort(call->env, BYTES_LITERAL("default"), &call->list));
    while (call->list.count > 0 && !call->list.at[call->list.count - 1].is_default) {
        call->list.count--;
    }
    return ERR_OK;
}

/* Ends a function whose name ends in "IP" or "IPs": prints the first address, or all addresses. */
static enum err print_ips(struct function_call *call)
{
    bool is_single = call->name.data[call->name.len - 1] == 'P';
    call->list.count = is_single ? min_u64(call->list.count, 1) : call->list.count;
    return join_attribute_values(call->env, call->list, BYTES_LITERAL("address"),
                                 BYTES_LITERAL(" "), &call->text);
}

static enum err filter_private_or_public(struct function_call *call, const char *order)
{
    TRY(filter_addresses(call, "flag", "forwardable", true));
    TRY(filter_addresses(call, "flag", "up", true));
    TRY(addr_sort(call->env, bytes_of_str(order), &call->list));
    return filter_addresses(call, "rfc", "6890",
                            bytes_has_prefix(call->name, BYTES_LITERAL("GetPrivate")));
}

static enum err call_private_or_public(struct function_call *call)
{
    return filter_private_or_public(call, "default,type,size");
}

static enum err call_private_or_public_ip(struct function_call *call)
{
    TRY(call_private_or_public(call));
    return print_ips(call);
}

static enum err call_private_or_public_ips(struct function_call *call)
{
    TRY(filter_private_or_public(call, "type,size"));
    return print_ips(call);
}

/* Link-local IPv6 addresses are left out, because a listener cannot bind them without a zone. */
static enum err filter_by_interface(struct function_call *call)
{
    TRY(addr_include_or_exclude(call->env, BYTES_LITERAL("name"), call->args[0].text, true,
                                &call->list));
    TRY(filter_addresses(call, "network", "fe80::/10", false));
    return addr_sort(call->env, BYTES_LITERAL("type,size"), &call->list);
}

static enum err call_interface_ips(struct function_call *call)
{
    TRY(filter_by_interface(call));
    return print_ips(call);
}

/* Prefers an exact name, since the pattern "eth0" also matches "veth0a". Where go-sockaddr finds no
 * forwardable address, as on "lo", the function returns another address of the interface. */
static enum err call_interface_ip(struct function_call *call)
{
    TRY(filter_by_interface(call));
    struct addr_list named = call->list;
    TRY(filter_addresses(call, "flag", "forwardable", true));
    call->list = call->list.count > 0 ? call->list : named;
    for (size_t i = 0; i < call->list.count; i++) {
        if (bytes_eq_str(call->args[0].text, call->list.at[i].name)) {
            call->list = (struct addr_list){.at = &call->list.at[i], .count = 1};
        }
    }
    return print_ips(call);
}

/* ---- functions of a list --------------------------------------------------------------------- */

static enum err call_include_or_exclude(struct function_call *call)
{
    return addr_include_or_exclude(call->env, call->args[0].text, call->args[1].text,
                                   bytes_eq_str(call->name, "include"), &call->list);
}

static enum err call_sort(struct function_call *call)
{
    return addr_sort(call->env, call->args[0].text, &call->list);
}

static enum err call_limit(struct function_call *call)
{
    int64_t most = 0;
    TRY(parse_integer_argument(call, 0, &most));
    call->list.count = min_u64(call->list.count, (uint64_t)most);
    return ERR_OK;
}

static enum err fail_out_of_range(const struct function_call *call, int64_t position)
{
    return err_note_set(call->env->note, ERR_BAD_INPUT,
                        "position %lld is outside a list of %zu addresses", (long long)position,
                        call->list.count);
}

/* A negative offset counts from the end. */
static enum err call_offset(struct function_call *call)
{
    int64_t offset = 0;
    TRY(parse_integer_argument(call, 0, &offset));
    size_t skipped = (size_t)offset + (offset < 0 ? call->list.count : 0);
    if (skipped > call->list.count) {
        return fail_out_of_range(call, offset);
    }
    call->list.at = skipped > 0 ? call->list.at + skipped : call->list.at;
    call->list.count -= skipped;
    return ERR_OK;
}

static enum err call_index(struct function_call *call)
{
    int64_t index = 0;
    TRY(parse_integer_argument(call, 1, &index));
    if ((uint64_t)index >= call->list.count) {
        return fail_out_of_range(call, index);
    }
    call->list = (struct addr_list){.at = &call->list.at[index], .count = 1};
    return ERR_OK;
}

/* Removes each address whose attribute equals that of the address before it. */
static enum err call_unique(struct function_call *call)
{
    struct bytes attribute = call->args[0].text;
    char before[ADDR_TEXT_MAX] = "";
    size_t kept = 0;
    TRY(addr_copy_list(call->env, &call->list));
    for (size_t i = 0; i < call->list.count; i++) {
        char text[ADDR_TEXT_MAX] = "";
        TRY(addr_format_attribute(call->env, &call->list.at[i], attribute, text));
        call->list.at[kept] = call->list.at[i];
        kept += strcmp(text, before) != 0 ? 1 : 0;
        memcpy(before, text, sizeof(before));
    }
    call->list.count = kept;
    return ERR_OK;
}

/* Adds `number` to an address, wrapping around at the ends of the address space. */
static void add_offset_to_address(struct addr_interface_address *entry, int64_t number)
{
    unsigned carry = 0;
    for (size_t i = 0; i < entry->len; i++) {
        const unsigned extension = number < 0 ? 0xff : 0;
        uint8_t *byte = &entry->ip[entry->len - 1 - i];
        carry += *byte;
        carry += i < sizeof(number) ? (unsigned)((uint64_t)number >> 8 * i & 0xff) : extension;
        *byte = (uint8_t)carry;
        carry >>= 8;
    }
}

/* Replaces the host part of an address with `number`, which counts from the end if negative. */
static void set_host_part(struct addr_interface_address *entry, int64_t number)
{
    struct addr_interface_address host = {.len = entry->len};
    add_offset_to_address(&host, number);
    struct addr_interface_address overflow = host;
    addr_clear_host_bits(&overflow, entry->bits);
    addr_clear_host_bits(entry, entry->bits);
    for (size_t i = 0; i < entry->len; i++) {
        entry->ip[i] |= (uint8_t)(host.ip[i] ^ overflow.ip[i]);
    }
}

static enum err call_address_arithmetic(struct function_call *call)
{
    struct bytes operation = call->args[0].text;
    int64_t number = 0;
    TRY(parse_integer_argument(call, 1, &number));
    TRY(addr_copy_list(call->env, &call->list));
    for (size_t i = 0; i < call->list.count; i++) {
        struct addr_interface_address *entry = &call->list.at[i];
        if (bytes_eq_nocase(operation, BYTES_LITERAL("address"))) {
            add_offset_to_address(entry, number);
        } else if (bytes_eq_nocase(operation, BYTES_LITERAL("network"))) {
            set_host_part(entry, number);
        } else if (bytes_eq_nocase(operation, BYTES_LITERAL("mask")) &&
                   (uint64_t)number <= entry->len * UINT64_C(8)) {
            addr_clear_host_bits(entry, (unsigned)number);
            entry->bits = (uint8_t)min_u64(entry->bits, (uint64_t)number);
        } else {
            return err_note_set(call->env->note, ERR_BAD_INPUT,
                                "expected address, network, or mask with a valid prefix length");
        }
    }
    return ERR_OK;
}

static enum err call_first_address_attribute(struct function_call *call)
{
    call->list.count = min_u64(call->list.count, 1);
    return join_attribute_values(call->env, call->list, call->args[0].text, BYTES_LITERAL(""),
                                 &call->text);
}

static enum err call_join(struct function_call *call)
{
    return join_attribute_values(call->env, call->list, call->args[0].text, call->args[1].text,
                                 &call->text);
}

/* ---- built-in functions of Go ---------------------------------------------------------------- */

static enum err call_len(struct function_call *call)
{
    const struct addr_value *value = &call->args[0];
    return buf_printf(&call->text, "%zu",
                      value->kind == ADDR_LIST ? value->list.count : value->text.len);
}

static enum err call_not(struct function_call *call)
{
    return buf_printf(&call->text, "%d", !addr_value_is_truthy(&call->args[0]));
}

static enum err call_equal(struct function_call *call)
{
    bool is_equal = bytes_eq(call->args[0].text, call->args[1].text);
    return buf_printf(&call->text, "%d", is_equal == bytes_eq_str(call->name, "eq"));
}

static enum err call_compare_numbers(struct function_call *call)
{
    int64_t a = 0;
    int64_t b = 0;
    TRY(parse_integer_argument(call, 0, &a));
    TRY(parse_integer_argument(call, 1, &b));
    bool holds = a == b ? call->name.data[1] == 'e' : (a < b) == (call->name.data[0] == 'l');
    return buf_printf(&call->text, "%d", holds);
}

static enum err call_print(struct function_call *call)
{
    for (size_t i = 0; i < call->count; i++) {
        TRY(addr_print(call->env, &call->args[i], &call->text));
    }
    return ERR_OK;
}

static enum err call_printf(struct function_call *call)
{
    struct bytes format = call->args[0].text;
    for (size_t next = 1;; next++) {
        size_t percent = bytes_find(format, '%');
        TRY(buf_append(&call->text, bytes_of(format.data, percent)));
        if (percent == format.len) {
            return ERR_OK;
        }
        uint8_t verb = percent + 1 < format.len ? format.data[percent + 1] : 0;
        if ((verb != 's' && verb != 'v' && verb != 'd') || next == call->count) {
            return err_note_set(call->env->note, ERR_BAD_INPUT,
                                "only %%s, %%v and %%d are supported, each with one argument");
        }
        TRY(addr_print(call->env, &call->args[next], &call->text));
        format = bytes_from(format, percent + 2);
    }
}

/* ---- dispatch -------------------------------------------------------------------------------- */

struct template_function {
    const char *name;
    /* A letter for each argument: t for a text or number, l for a list, a for any value. A final *
     * allows more arguments. */
    const char *arguments;
    enum addr_value_kind result;
    enum err (*run)(struct function_call *call);
};

/* clang-format off */
static const struct template_function FUNCTIONS[] = {
    {"GetAllInterfaces",     "",    ADDR_LIST,   call_all_interfaces},
    {"GetDefaultInterfaces", "",    ADDR_LIST,   call_default_interfaces},
    {"GetPrivateInterfaces", "",    ADDR_LIST,   call_private_or_public},
    {"GetPublicInterfaces",  "",    ADDR_LIST,   call_private_or_public},
    {"GetPrivateIP",         "",    ADDR_TEXT,   call_private_or_public_ip},
    {"GetPublicIP",          "",    ADDR_TEXT,   call_private_or_public_ip},
    {"GetPrivateIPs",        "",    ADDR_TEXT,   call_private_or_public_ips},
    {"GetPublicIPs",         "",    ADDR_TEXT,   call_private_or_public_ips},
    {"GetInterfaceIP",       "t",   ADDR_TEXT,   call_interface_ip},
    {"GetInterfaceIPs",      "t",   ADDR_TEXT,   call_interface_ips},
    {"include",              "ttl", ADDR_LIST,   call_include_or_exclude},
    {"exclude",              "ttl", ADDR_LIST,   call_include_or_exclude},
    {"sort",                 "tl",  ADDR_LIST,   call_sort},
    {"limit",                "tl",  ADDR_LIST,   call_limit},
    {"offset",               "tl",  ADDR_LIST,   call_offset},
    {"unique",               "tl",  ADDR_LIST,   call_unique},
    {"math",                 "ttl", ADDR_LIST,   call_address_arithmetic},
    {"attr",                 "tl",  ADDR_TEXT,   call_first_address_attribute},
    {"join",                 "ttl", ADDR_TEXT,   call_join},
    {"index",                "lt",  ADDR_LIST,   call_index},
    {"len",                  "a",   ADDR_NUMBER, call_len},
    {"not",                  "a",   ADDR_NUMBER, call_not},
    {"eq",                   "tt",  ADDR_NUMBER, call_equal},
    {"ne",                   "tt",  ADDR_NUMBER, call_equal},
    {"lt",                   "tt",  ADDR_NUMBER, call_compare_numbers},
    {"le",                   "tt",  ADDR_NUMBER, call_compare_numbers},
    {"gt",                   "tt",  ADDR_NUMBER, call_compare_numbers},
    {"ge",                   "tt",  ADDR_NUMBER, call_compare_numbers},
    {"print",                "*",   ADDR_TEXT,   call_print},
    {"printf",               "t*",  ADDR_TEXT,   call_printf},
};

/* clang-format on */

/* Checks the arguments against the function's signature, and sets call->list. */
static enum err bind_arguments(struct function_call *call, const char *letters)
{
    size_t needed = strcspn(letters, "*");
    if (call->count < needed || (call->count > needed && letters[needed] != '*')) {
        return err_note_set(call->env->note, ERR_BAD_INPUT,
                            "wrong number of arguments: expected %zu, found %zu", needed,
                            call->count);
    }
    for (size_t i = 0; i < needed; i++) {
        bool is_list = call->args[i].kind == ADDR_LIST;
        if (letters[i] != 'a' && is_list != (letters[i] == 'l')) {
            return err_note_set(call->env->note, ERR_BAD_INPUT, "argument %zu must be %s", i + 1,
                                is_list ? "a string or a number" : "a list of addresses");
        }
        call->list = is_list ? call->args[i].list : call->list;
    }
    return ERR_OK;
}

static enum err run_function(struct function_call *call, const struct template_function *function,
                             struct addr_value *ret_value)
{
    TRY(bind_arguments(call, function->arguments));
    TRY(function->run(call));
    uint8_t *text = arena_alloc(&call->env->arena, call->text.len + 1);
    if (text == NULL) {
        return ERR_FULL;
    }
    bytes_copy(text, buf_bytes(&call->text));
    *ret_value = (struct addr_value){
        .kind = function->result, .text = bytes_of(text, call->text.len), .list = call->list};
    return ERR_OK;
}

enum err addr_call_function(struct addr_eval_context *env, struct bytes name,
                            const struct addr_value *args, size_t count,
                            struct addr_value *ret_value)
{
    bool is_or = bytes_eq_str(name, "or");
    if ((is_or || bytes_eq_str(name, "and")) && count > 0) {
        size_t deciding = 0;
        while (deciding + 1 < count && addr_value_is_truthy(&args[deciding]) != is_or) {
            deciding++;
        }
        *ret_value = args[deciding];
        return ERR_OK;
    }
    for (size_t i = 0; i < COUNT_OF(FUNCTIONS); i++) {
        if (bytes_eq_str(name, FUNCTIONS[i].name)) {
            struct function_call call = {
                .env = env, .name = name, .args = args, .count = count, .list = env->all};
            buf_init(&call.text, RESULT_MAX);
            enum err err = run_function(&call, &FUNCTIONS[i], ret_value);
            buf_done(&call.text);
            return err == ERR_BAD_INPUT ? err_note_wrap(env->note, err, "%s", FUNCTIONS[i].name)
                                        : err;
        }
    }
    return err_note_set(env->note, ERR_BAD_INPUT,
                        "unsupported template function \"%.*s\": use an address, or "
                        "{{ GetInterfaceIP \"eth0\" }}",
                        BYTES_PRINT(name));
}
