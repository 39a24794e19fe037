/* Sends JetStream API requests and maps their error responses to error codes. */
#include "client/client.h"
#include "json_in/json_in.h"
#include "loop/loop.h"
#include "nats_client/nats_client_priv.h"
#include "natsmsg/natsmsg_header.h"

#include <stdio.h>

enum {
    API_BODY_MAX = 4 * 1024 * 1024,
    API_LIST_MAX = 200000,
    STATUS_NO_RESPONDERS = 503
};

static enum err map_jetstream_error(uint64_t err_code)
{
    switch (err_code) {
    case 10008: /* temporarily unavailable */
        return ERR_NO_LEADER;
    case 10014: /* consumer not found */
    case NATS_CLIENT_NO_MESSAGE:
    case 10043: /* sequence not found */
    case NATS_CLIENT_NO_STREAM:
        return ERR_NOT_FOUND;
    case 10074: /* several replicas requested from a server without a cluster */
        return ERR_MISMATCH;
    default:
        return ERR_CONFLICT;
    }
}

enum err nats_client_parse_response(struct nats_client *c, const struct natsmsg_op *response,
                                    json_t **ret_json, struct err_note *note)
{
    if (natsmsg_header_status(response->headers, NULL) == STATUS_NO_RESPONDERS) {
        return nats_client_format_error(c, note, ERR_UNSUPPORTED,
                                        "no responders; check that JetStream is enabled");
    }
    json_t *json = nats_client_parse_json_object(response->data);
    const json_t *error = json_object_get(json, "error");
    const uint64_t number = client_number(error, "err_code");
    const bool is_cause = number == NATS_CLIENT_NO_MESSAGE || number == NATS_CLIENT_NO_STREAM ||
                          number == NATS_CLIENT_SUBJECTS_OVERLAP;
    nats_client_set_error_cause(c, is_cause ? (enum nats_client_error_cause)number
                                            : NATS_CLIENT_NO_CAUSE);
    enum err err = ERR_OK;
    if (json == NULL) {
        err = nats_client_format_error(c, note, ERR_BAD_INPUT,
                                       "the reply is not a JetStream response");
    } else if (error != NULL) {
        err =
            nats_client_format_error(c, note, map_jetstream_error(number), "%.180s (%llu)",
                                     client_text(error, "description"), (unsigned long long)number);
    }
    if (err == ERR_OK && ret_json != NULL) {
        *ret_json = json;
    } else {
        json_decref(json);
    }
    return err;
}

enum err nats_client_request(struct nats_client *c, const struct natsmsg_op *message,
                             json_t **ret_json, struct err_note *note)
{
    clk_ns began = loop_clock();
    enum err err = ERR_OK;
    do {
        struct natsmsg_op response;
        size_t number = 0;
        err = nats_client_ensure_connected(c, note);
        if (err == ERR_OK) {
            err = nats_client_send_request(c, message, note);
        }
        if (err == ERR_OK) {
            err = nats_client_next_response(c, &response, &number, note);
        }
        if (err == ERR_OK) {
            err = nats_client_parse_response(c, &response, ret_json, note);
        }
    } while (err == ERR_NO_LEADER && nats_client_fail_over_and_pause(c, began));
    return err;
}

struct api_request {
    char subject[NATSMSG_LINE_MAX];
    struct buf body;
    struct natsmsg_op message;
};

/* Builds an API request and takes ownership of `body`. The caller must free request->body, even
 * after a failure. */
static enum err build_api_request(struct api_request *request, struct nats_client_api_subject call,
                                  json_t *body, struct err_note *note)
{
    (void)snprintf(request->subject, sizeof(request->subject), "$JS.API.%s%s%s%s%s", call.verb,
                   call.stream == NULL ? "" : ".", call.stream == NULL ? "" : call.stream,
                   call.rest == NULL ? "" : ".", call.rest == NULL ? "" : call.rest);
    buf_init(&request->body, API_BODY_MAX);
    enum err err = body == NULL ? ERR_OK : json_in_write(body, &request->body);
    json_decref(body);
    request->message = (struct natsmsg_op){.subject = bytes_of_str(request->subject),
                                           .data = buf_bytes(&request->body)};
    if (strpbrk(request->subject, " \t\r\n") != NULL) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "stream and consumer names must not contain white space");
    }
    return err == ERR_OK
               ? ERR_OK
               : err_note_set(note, ERR_TOO_LARGE, "the request is too large: the limit is %d MiB",
                              API_BODY_MAX / (1024 * 1024));
}

enum err nats_client_call_api(struct nats_client *c, struct nats_client_api_subject call,
                              json_t *body, json_t **ret_json, struct err_note *note)
{
    struct api_request request;
    enum err err = build_api_request(&request, call, body, note);
    if (err == ERR_OK) {
        err = nats_client_request(c, &request.message, ret_json, note);
    }
    buf_done(&request.body);
    return err;
}

enum err nats_client_send_api_request(struct nats_client *c, struct nats_client_api_subject call,
                                      json_t *body, struct err_note *note)
{
    struct api_request request;
    enum err err = build_api_request(&request, call, body, note);
    if (err == ERR_OK) {
        err = nats_client_send_request(c, &request.message, note);
    }
    buf_done(&request.body);
    return err;
}

static enum err fetch_all_list_pages(struct nats_client *c, const char *stream, json_t **ret_all,
                                     struct err_note *note)
{
    const char *key = stream == NULL ? "streams" : "consumers";
    const struct nats_client_api_subject call = {stream == NULL ? "STREAM.LIST" : "CONSUMER.LIST",
                                                 stream, NULL};
    json_t *all = json_array();
    enum err err = ERR_OK;
    bool more = true;
    while (more && err == ERR_OK) {
        json_t *page = NULL;
        size_t before = json_array_size(all);
        err = nats_client_call_api(c, call, json_pack("{sI}", "offset", (json_int_t)before), &page,
                                   note);
        (void)json_array_extend(all, json_object_get(page, key));
        /* In a cluster, nats-server up to 2.9.20 reports the length of the page as "total". */
        size_t added = json_array_size(all) - before;
        more = added > 0 && (json_array_size(all) < client_number(page, "total") ||
                             added == client_number(page, "limit"));
        const json_t *missing = json_array_get(json_object_get(page, "missing"), 0);
        if (json_is_string(missing)) {
            err = nats_client_format_error(c, note, ERR_NO_LEADER,
                                           "cannot list all %s: %.100s is not responding", key,
                                           json_string_value(missing));
        } else if (json_array_size(all) > API_LIST_MAX) {
            err = nats_client_format_error(c, note, ERR_TOO_LARGE, "more than %d %s", API_LIST_MAX,
                                           key);
        }
        json_decref(page);
    }
    if (err != ERR_OK) {
        json_decref(all);
        return err;
    }
    /* nats-server lists a consumer that is being deleted as null. */
    for (size_t i = json_array_size(all); i-- > 0;) {
        if (!json_is_object(json_array_get(all, i))) {
            (void)json_array_remove(all, i);
        }
    }
    *ret_all = all;
    return ERR_OK;
}

enum err nats_client_list_infos(struct nats_client *c, const char *stream, json_t **ret_all,
                                struct err_note *note)
{
    clk_ns began = loop_clock();
    enum err err = ERR_OK;
    do {
        err = fetch_all_list_pages(c, stream, ret_all, note);
    } while (err == ERR_NO_LEADER && nats_client_fail_over_and_pause(c, began));
    return err;
}
