/* Responds to requests whose route has a fixed response. */
#ifndef ROUTING_RESPOND_H
#define ROUTING_RESPOND_H

struct gw_exchange;

/* Sends the fixed response of `ex->match.rule`, with the headers that the route sets. */
void gw_respond(struct gw_exchange *ex);

#endif
