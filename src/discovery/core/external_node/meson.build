core_sources += files('external_node.c', 'external_node_with_members.c', 'external_node_departed.c')
