/* Parses untrusted XML into the jansson tree that the equivalent JSON document would have.
 *
 * The same code can then read both the XML and the JSON form of a protocol. The parser is expat
 * (docs/adr/0027-eureka.md).
 *
 *   <a><b>x</b><b>y</b><c d="1">z</c></a>     {"a": {"b": ["x", "y"], "c": {"@d": "1", "$": "z"}}}
 *
 * An element without attributes or children becomes a string. Text next to child elements is
 * dropped. Document type declarations (and so custom entities) and namespaces are deliberately not
 * supported. */
#ifndef XML_XML_IN_H
#define XML_XML_IN_H

#include "bytes/bytes.h"
#include "err/err.h"

#include <jansson.h>

enum {
    /* Limit (count): The nesting depth of XML elements. */
    XML_DEPTH_MAX = 16
};

/* Parses one XML document of less than 2 GiB, in the encoding that it declares. The caller releases
 * `*ret_root` with json_decref. On failure returns ERR_BAD_INPUT with a note such as "line 1,
 * column 2: ...". */
ERR_CHECKED enum err xml_in_parse(struct bytes text, json_t **ret_root, struct err_note *note);

#endif
