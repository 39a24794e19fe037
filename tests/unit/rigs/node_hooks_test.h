/* The hooks with which tests start a real node: the same that the program passes. */
#ifndef NODE_HOOKS_TEST_H
#define NODE_HOOKS_TEST_H

#include "catalog/catalog_builder.h"
#include "payloads/payloads_node.h"

/* Initializers for a struct node_cfg. */
#define TEST_NODE_HOOKS .catalog = &CATALOG_HOOKS, .payloads = &PAYLOADS_HOOKS

#endif
