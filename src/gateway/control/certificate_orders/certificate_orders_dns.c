/* Runs the operator's command that publishes and removes the TXT record of a DNS-01 challenge.
 *
 * The arguments are those of lego's exec provider, and the variables are those of certbot's manual
 * hooks, so that scripts for either can be reused. */
#include "certificate_orders/certificate_orders_priv.h"

#include "log/log.h"
#include "text/text.h"

#include <stdio.h>

#define CLOSING_TIMEOUT CLK_S(5)

enum {
    TEXT_MAX = CERTIFICATE_NAME_MAX + 32
};

static const char *dns_command_action(const struct dns_challenge_state *dns)
{
    return dns->has_record ? "present" : "cleanup";
}

/* Appends the end of the command's output as one printable line. */
static void append_command_output(const struct captured_process *capture, struct buf *to)
{
    const struct bytes output = text_trim(capture_output(capture, CAPTURE_OUTPUT_KEPT));
    if (capture->written > CAPTURE_OUTPUT_KEPT) {
        CHECK_OK(buf_printf(to, "; the last %d of %llu bytes of its output", CAPTURE_OUTPUT_KEPT,
                            (unsigned long long)capture->written));
    }
    CHECK_OK(buf_append(to, bytes_of_str(output.len > 0 ? ": " : "")));
    for (size_t i = 0; i < output.len; i++) {
        const bool is_space = memchr("\n\r\t", output.data[i], 3) != NULL;
        CHECK_OK(buf_append(to, is_space ? BYTES_LITERAL(" ") : bytes_of(output.data + i, 1)));
    }
}

/* Reports the end of a run. `cause` is NULL after a success. `capture` is NULL if nothing ran. */
static void finish_dns_command(struct dns_challenge_state *dns, const char *cause,
                               const struct captured_process *capture)
{
    struct buf error;
    buf_init(&error, CERTIFICATE_ERROR_MAX);
    if (cause != NULL) {
        struct node_status *status = mem_alloc(sizeof(*status));
        node_status_get(dns->controller->edge, status);
        CHECK_OK(buf_printf(&error, "acme-dns-command %s failed on node %u: %s",
                            dns_command_action(dns), (unsigned)status->self, cause));
        mem_free(status);
        if (capture != NULL) {
            append_command_output(capture, &error);
        }
        text_hide_controls(error.data, error.len);
    }
    if (cause != NULL && !dns->has_record) {
        log_event(LOG_CERTIFICATE_FAILED, "host=%s reason=acme_dns_cleanup_failed error=%.*s",
                  dns->host, BYTES_PRINT(buf_bytes(&error)));
    }
    dns->has_record = dns->has_record && capture != NULL;
    if (dns->is_closing && dns->has_record) {
        orders_dns_remove_txt_record(dns, dns->done, dns->self);
    } else {
        dns->done(dns->self, buf_bytes(&error));
    }
    buf_done(&error);
}

static void on_command_ended(void *self)
{
    struct dns_challenge_state *dns = self;
    const struct captured_process *capture = &dns->capture;
    char cause[TEXT_MAX];
    dns->is_running = false;
    if (capture->timed_out && dns->is_closing) {
        (void)snprintf(cause, sizeof(cause), "killed because the node is stopping");
    } else if (capture->timed_out) {
        (void)snprintf(cause, sizeof(cause), "killed after %llu s (acme-dns-timeout)",
                       (unsigned long long)dns->cfg->timeout_s);
    } else if (capture->exit_code >= 0) {
        (void)snprintf(cause, sizeof(cause), "exit code %d", capture->exit_code);
    } else {
        (void)snprintf(cause, sizeof(cause), "ended by signal %d", capture->signal);
    }
    finish_dns_command(dns, capture->exit_code == 0 ? NULL : cause, capture);
}

/* A wildcard is validated at the record of its base domain (RFC 8555 sections 7.1.4 and 8.4). */
static void run_dns_command(struct dns_challenge_state *dns)
{
    const char *domain = dns->host + (dns->host[0] == '*' ? 2 : 0);
    char record[TEXT_MAX];
    char domain_variable[TEXT_MAX];
    char value_variable[TEXT_MAX];
    struct err_note note = {{0}};
    (void)snprintf(record, sizeof(record), "_acme-challenge.%s.", domain);
    (void)snprintf(domain_variable, sizeof(domain_variable), "CERTBOT_DOMAIN=%s", domain);
    (void)snprintf(value_variable, sizeof(value_variable), "CERTBOT_VALIDATION=%s", dns->value);
    const char *const argv[] = {dns->cfg->command, dns_command_action(dns), record, dns->value,
                                NULL};
    const char *const variables[] = {domain_variable, value_variable, NULL};
    const struct capture_process_options spec = {
        argv, variables, dns->is_closing ? CLOSING_TIMEOUT : CLK_S(dns->cfg->timeout_s),
        on_command_ended, dns};
    dns->is_running = capture_start(&dns->capture, dns->controller->loop, &spec, &note) == ERR_OK;
    if (!dns->is_running) {
        finish_dns_command(dns, note.text, NULL);
    }
}

void orders_dns_publish_txt_record(struct dns_challenge_state *dns, const char *host,
                                   const char *value, void (*done)(void *self, struct bytes error),
                                   void *self)
{
    CHECK(!dns->has_record && !dns->is_running);
    CHECK_OK(bytes_to_cstr(bytes_of_str(host), dns->host, sizeof(dns->host)));
    CHECK_OK(bytes_to_cstr(bytes_of_str(value), dns->value, sizeof(dns->value)));
    dns->done = done;
    dns->self = self;
    dns->has_record = true;
    run_dns_command(dns);
}

void orders_dns_remove_txt_record(struct dns_challenge_state *dns,
                                  void (*done)(void *self, struct bytes error), void *self)
{
    dns->done = done;
    dns->self = self;
    dns->has_record = false;
    run_dns_command(dns);
}

void orders_dns_close(struct dns_challenge_state *dns, void (*done)(void *self, struct bytes error),
                      void *self)
{
    dns->is_closing = true;
    dns->done = done;
    dns->self = self;
    if (dns->is_running) {
        capture_set_timeout(&dns->capture, dns->has_record ? 0 : CLOSING_TIMEOUT);
    } else if (dns->has_record) {
        orders_dns_remove_txt_record(dns, done, self);
    } else {
        done(self, bytes_of(NULL, 0));
    }
}
