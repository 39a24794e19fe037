/* Recognizes the variables with which a service file chooses where an application's spans go. */
#ifndef SERVICE_FILE_SPAN_DESTINATION_H
#define SERVICE_FILE_SPAN_DESTINATION_H

#include "bytes/bytes.h"

/* True if the variable may be the endpoint of a span exporter, or the source of a placeholder in
 * such an endpoint, or if it selects another exporter than OTLP. */
bool span_destination_is_set_by(struct bytes name, struct bytes value);

#endif
