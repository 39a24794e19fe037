/* Lists all problem codes as X(id, name, subject, severity, delay, traits, summary, cause, next).
 *
 * `name` is public and never changes. `subject` is an enum problem_subject_kind and `severity` an
 * enum problem_severity, without their prefixes. `delay` is the number of seconds for which the
 * state must last before it is listed. `traits` is a set of enum problem_grouping_flag. The three
 * texts are templates for problem_expand_text_template.
 *
 * A problem is grouped only under a problem of an earlier row, so causes come first. */
#ifndef PROBLEM_CODES_H
#define PROBLEM_CODES_H

/* clang-format off */
#define PROBLEM_CODES(X)                                                                           \
    /* the cluster and its nodes */                                                                \
    X(PROBLEM_NO_QUORUM, "no_quorum", CLUSTER, CRITICAL, 4, IS_PUBLIC | IS_QUORUM,                 \
      "The cluster has no leader",                                                                 \
      "Reachable voters: {reachable} of {voters}. Writes fail until a quorum elects a leader.",    \
      "Start the unreachable nodes or repair the network. If they are lost for good, see "         \
      "docs/guides/recovery.md.")                                                                  \
    X(PROBLEM_NODE_UNREACHABLE, "node_unreachable", NODE, CRITICAL, 15,                            \
      IS_PUBLIC | IS_NODE | AFTER_QUORUM | IS_OUTAGE,                                              \
      "{subject} is unreachable",                                                                  \
      "The node does not respond at {address}: {detail}.",                                         \
      "Run \"flotilla node doctor\" on that machine. If it is lost for good, run \"flotilla cluster " \
      "replace {subject} root@NEW\" or \"flotilla cluster rm {subject}\".")                        \
    X(PROBLEM_NODE_ISOLATED, "node_isolated", NODE, CRITICAL, 20,                                  \
      IS_LOCAL | IS_PUBLIC | IS_NODE | AFTER_QUORUM | AFTER_NODE,                                  \
      "{subject} receives no updates from a leader",                                               \
      "The node can connect to a quorum, but finds no leader. Writes through this node fail.",     \
      "Check whether the network of that machine drops large packets, as with a wrong MTU.")       \
    X(PROBLEM_NODE_FLAPPING, "node_flapping", NODE, WARNING, 0, IS_PUBLIC,                         \
      "{subject} keeps losing contact with the cluster",                                           \
      "The node was briefly unreachable {outages} times in a row.",                                \
      "Check the server's log on that machine for restarts, and its network for packet loss.")     \
    X(PROBLEM_NODE_OVERLOADED, "node_overloaded", NODE, WARNING, 10,                               \
      IS_LOCAL | IS_PUBLIC | IS_OUTAGE,                                                            \
      "{subject} is overloaded",                                                                   \
      "The server runs late most of the time. It has extended its timeouts, so it detects "        \
      "failures more slowly.",                                                                     \
      "Give the server more CPU time, or set CPU limits on the services of that machine.")         \
    X(PROBLEM_PROCESS_UNRESPONSIVE, "process_unresponsive", NODE, WARNING, 0, IS_LOCAL,            \
      "The {part} on {subject} stopped responding",                                                \
      "It {detail}.",                                                                              \
      "This problem ends a minute after the recovery. If it stays or returns, see \"Hangs\" in "   \
      "docs/guides/monitoring.md.")                                                                \
    X(PROBLEM_ISOLATION_LOST, "isolation_lost", NODE, CRITICAL, 0, IS_LOCAL | IS_PUBLIC,           \
      "{subject} cannot isolate services, and starts no instances",                                \
      "Running instances continue. The cause: {detail}.",                                          \
      "Correct the cause, and restart the server as root.")                                        \
    X(PROBLEM_LINK_DOWN, "link_down", NODE, WARNING, 15,                                           \
      IS_LOCAL | IS_PUBLIC | IS_NODE | AFTER_NODE,                                                 \
      "{subject} and {part} cannot reach each other",                                              \
      "Other nodes can reach both.",                                                               \
      "Check the network and the firewalls between the two machines.")                             \
    X(PROBLEM_LINK_SLOW, "link_slow", NODE, WARNING, 20, IS_LOCAL | IS_PUBLIC,                     \
      "The network between {subject} and {part} is slow",                                          \
      "A round trip takes {round_trip_ms}.",                                                       \
      "Check the network between the two machines for congestion.")                                \
    X(PROBLEM_DISK_STALLED, "disk_stalled", NODE, CRITICAL, 10,                                    \
      IS_LOCAL | IS_PUBLIC | IS_NODE | IS_DISK | IS_OUTAGE,                                        \
      "The disk of {subject} does not respond",                                                    \
      "Writes to the Raft log do not complete.",                                                   \
      "Check the disk and the kernel log of that machine.")                                        \
    X(PROBLEM_NODE_REMOVED, "node_removed", NODE, CRITICAL, 0, IS_PUBLIC,                          \
      "{subject} was removed from the cluster",                                                    \
      "The node receives no further updates.",                                                     \
      "Query another node, and stop this one.")                                                    \
    X(PROBLEM_NODE_LAGGING, "node_lagging", NODE, WARNING, 60, IS_PUBLIC | AFTER_NODE,             \
      "{subject} is lagging",                                                                      \
      "The node is up to {entries} Raft entries behind the leader.",                               \
      "Run \"flotilla node doctor\" on that machine to check its disk and network.")               \
    X(PROBLEM_MEMBERSHIP_BLOCKED, "membership_blocked", CLUSTER, WARNING, 60,                      \
      IS_LOCAL | IS_PUBLIC | AFTER_NODE,                                                           \
      "A membership change is blocked",                                                            \
      "{detail}",                                                                                  \
      "Run \"flotilla cluster members ls\".")                                                      \
    X(PROBLEM_CLOCK_SKEW, "clock_skew", NODE, WARNING, 0, IS_PUBLIC,                               \
      "The clock of {subject} is {skew_ms} {direction}",                                           \
      "The cluster ignores this clock, but applications on that machine see the wrong time.",      \
      "Check the time synchronization on that machine.")                                           \
    X(PROBLEM_LISTENER_DISABLED, "listener_disabled", NODE, WARNING, 0, IS_LOCAL | IS_PUBLIC,      \
      "{subject} started with its {part} listener disabled",                                       \
      "Another process was using {address}.",                                                      \
      "Free the port and restart the node, or set \"{part}\" to another address or to \"off\".")   \
    X(PROBLEM_PUBLIC_PORT_BLOCKED, "public_port_blocked", NODE, CRITICAL, 6,                       \
      IS_LOCAL | IS_PUBLIC | AFTER_NODE,                                                           \
      "The public port of {subject} is unreachable",                                               \
      "The other nodes can no longer connect to {address}, so visitors probably cannot either.",   \
      "Check the firewalls of that machine. If the change is intended, wait ten minutes and "      \
      "reload the other nodes.")                                                                   \
    X(PROBLEM_FAILOVER_FAILED, "failover_failed", NODE, WARNING, 0, IS_LOCAL | AFTER_QUORUM,       \
      "The failover command fails on {subject}",                                                   \
      "Visitors may be sent to machines that do not work. The cause: {detail}",                    \
      "Correct the cause. The node retries automatically. See docs/guides/failover.md.")           \
    X(PROBLEM_SETUP_NOTE, "setup_note", NODE, WARNING, 0, IS_LOCAL,                                \
      "The setup of {subject} has a weakness",                                                     \
      "{detail}",                                                                                  \
      "Run \"flotilla node doctor\" on that machine.")                                             \
    /* disks */                                                                                    \
    X(PROBLEM_DISK_LOW, "disk_low", NODE, CRITICAL, 0, IS_LOCAL | IS_PUBLIC | IS_DISK,             \
      "{subject} is low on disk space",                                                            \
      "{free_bytes} are free, and the reserve is {reserve_bytes}.",                                \
      "Free disk space on that machine, purge streams, or lower \"logs-retention\".")              \
    X(PROBLEM_INODES_LOW, "inodes_low", NODE, CRITICAL, 0, IS_LOCAL | IS_PUBLIC | IS_DISK,         \
      "{subject} is low on inodes",                                                                \
      "{free} of {inodes} inodes are free. Without inodes, the node cannot create files and "      \
      "stops.",                                                                                    \
      "Delete small files on the disk of the data directory. \"du --inodes -x\" finds them.")      \
    X(PROBLEM_STATE_FULL, "state_full", NODE, CRITICAL, 0, IS_LOCAL | IS_PUBLIC | IS_DISK,         \
      "{subject} is at its state size limit",                                                      \
      "{used_bytes} of {limit_bytes} are used.",                                                   \
      "Delete data, or raise \"state-limit\".")                                                    \
    X(PROBLEM_WRITES_REJECTED, "writes_rejected", CLUSTER, CRITICAL, 0, IS_PUBLIC | AFTER_DISK,    \
      "Writes that add data are being rejected",                                                   \
      "Most voters are low on disk space or at their state size limit.",                           \
      "Free space on a quorum of the voters. Deletions still work.")                               \
    X(PROBLEM_PUBLISHES_REJECTED, "publishes_rejected", CLUSTER, CRITICAL, 0,                      \
      IS_PUBLIC | AFTER_DISK,                                                                      \
      "Publishes are being rejected",                                                              \
      "The nodes of a data group have no space for more messages.",                                \
      "Consume or purge streams, or free disk space.")                                             \
    X(PROBLEM_LOGS_REJECTED, "logs_rejected", NODE, WARNING, 10,                                   \
      IS_LOCAL | IS_PUBLIC | AFTER_DISK,                                                           \
      "{subject} is rejecting new logs",                                                           \
      "The log store reports: {detail}.",                                                          \
      "Check the disk of that machine.")                                                           \
    X(PROBLEM_METRICS_REJECTED, "metrics_rejected", NODE, WARNING, 10,                             \
      IS_LOCAL | IS_PUBLIC | AFTER_DISK,                                                           \
      "{subject} is rejecting new metric samples",                                                 \
      "The metric store reports: {detail}.",                                                       \
      "Check the disk of that machine.")                                                           \
    X(PROBLEM_FILES_CORRUPT, "files_corrupt", NODE, CRITICAL, 10, IS_LOCAL | IS_PUBLIC,            \
      "{subject} has corrupt files",                                                               \
      "Files that are not repaired yet: {files}.",                                                 \
      "Check the disk of that machine, and see docs/guides/recovery.md.")                          \
    X(PROBLEM_LOG_REPAIRING, "log_repairing", NODE, WARNING, 30,                                   \
      IS_LOCAL | IS_PUBLIC | AFTER_QUORUM,                                                         \
      "{subject} is repairing its Raft log",                                                       \
      "The node is fetching lost entries from the other nodes.",                                   \
      "Keep the other nodes running until the repair ends.")                                       \
    X(PROBLEM_LOGS_EVICTED, "logs_evicted", SERVICE, WARNING, 0, AFTER_DISK,                       \
      "Recent {part} of {subject} are being deleted",                                              \
      "Log storage is full, so the {part} of {subject} are kept for only {kept_ms}.",              \
      "Free disk space, raise \"logs-disk\", or send less from {subject}.")                        \
    X(PROBLEM_TELEMETRY_DROPPED, "telemetry_dropped", SERVICE, WARNING, 0, IS_LOCAL,               \
      "Some {part} of {subject} are being dropped",                                                \
      "Dropped entries: {entries}. Dropped batches: {batches}. Last sender: {sender}. "            \
      "Last reason: {detail}",                                                                     \
      "Correct the sender. The problem clears 5 minutes after the last loss.")                     \
    X(PROBLEM_METRICS_EVICTED, "metrics_evicted", NODE, WARNING, 0,                                \
      IS_LOCAL | IS_PUBLIC | AFTER_DISK,                                                           \
      "{subject} deletes metrics before their retention ends",                                     \
      "Metrics have filled their {limit_bytes} of disk space, and are kept for only {kept_ms}.",   \
      "Raise \"metrics-disk\" or \"logs-disk\", store fewer series, or lower "                     \
      "\"metrics-retention\".")                                                                    \
    X(PROBLEM_SCRAPE_CONFIG_INVALID, "scrape_config_invalid", NODE, WARNING, 0, IS_LOCAL,          \
      "The scrape configuration of {subject} has an error",                                        \
      "{file}: {detail}",                                                                          \
      "Correct the file. The node reads it again within one scrape interval.")                     \
    /* data groups and queues */                                                                   \
    X(PROBLEM_GROUPS_LOST, "groups_lost", CLUSTER, CRITICAL, 0, IS_PUBLIC | IS_GROUP,              \
      "Data groups are lost",                                                                      \
      "Groups that have lost a quorum of their disks, and so their streams: {groups}.",            \
      "Run \"flotilla cluster groups ls\", and see \"Data groups\" in docs/guides/members.md.")    \
    X(PROBLEM_GROUPS_WAITING, "groups_waiting", CLUSTER, CRITICAL, 10,                             \
      IS_PUBLIC | IS_GROUP | AFTER_QUORUM | AFTER_NODE,                                            \
      "Data groups have no quorum",                                                                \
      "Groups whose streams are unavailable: {groups}.",                                           \
      "Start the nodes that \"flotilla cluster groups ls\" lists for those groups.")               \
    X(PROBLEM_REPLICAS_INCOMPLETE, "replicas_incomplete", NODE, WARNING, 45,                       \
      IS_PUBLIC | AFTER_QUORUM,                                                                    \
      "{subject} may lack messages",                                                               \
      "Data groups with an incomplete replica on this node: {groups}.",                            \
      "Do not stop, wipe or remove another node until this one has the messages.")                 \
    X(PROBLEM_STREAM_FULL, "stream_full", STREAM, CRITICAL, 0, 0,                                  \
      "Stream {subject} is full",                                                                  \
      "Publishes are being rejected: {detail}.",                                                   \
      "Consume or purge its messages, or raise its limit.")                                        \
    X(PROBLEM_CONSUMER_LAG, "consumer_lag", STREAM, WARNING, 0, IS_LOCAL | AFTER_QUORUM,           \
      "Consumer {part} of stream {subject} is {lag_ms} behind",                                    \
      "Pending messages: {pending}.",                                                              \
      "Check that the consumer is running, or add instances.")                                     \
    X(PROBLEM_DEAD_LETTERS, "dead_letters", STREAM, WARNING, 0, IS_LOCAL,                          \
      "Stream {subject} has dead letters",                                                         \
      "Messages that consumers failed to process: {messages}. Last consumer: {consumer}. "         \
      "Last reason: {reason}.",                                                                    \
      "Run \"flotilla queue dead {subject}\", and then replay or purge the messages.")             \
    /* the service network */                                                                      \
    X(PROBLEM_TUNNEL_FAILED, "tunnel_failed", NODE, CRITICAL, 10, IS_LOCAL | IS_NODE | IS_OUTAGE,  \
      "{subject} has no WireGuard tunnel",                                                         \
      "{detail}",                                                                                  \
      "Fix the cause on that machine. The node keeps trying.")                                     \
    X(PROBLEM_TUNNEL_BLOCKED, "tunnel_blocked", NODE, CRITICAL, 10,                                \
      IS_LOCAL | IS_NODE | AFTER_NODE | IS_OUTAGE,                                                 \
      "The tunnel from {subject} to {part} does not work",                                         \
      "No probe gets a response. Encrypted service traffic cannot pass between these nodes.",      \
      "Allow UDP between the machines, to {address} and to port {port} of {subject}.")             \
    X(PROBLEM_TUNNEL_MTU, "tunnel_mtu", NODE, CRITICAL, 10, IS_LOCAL | IS_OUTAGE,                  \
      "The tunnel from {subject} to {part} loses large packets",                                   \
      "The network has a smaller MTU than the machine's interface, so large transfers hang.",      \
      "Lower the MTU of the interface to that of the network. The tunnel follows it.")             \
    X(PROBLEM_CLEAR_TEXT, "clear_text", CLUSTER, WARNING, 20, IS_LOCAL,                            \
      "Service traffic crosses a public network in clear text",                                    \
      "A node has a public address, and requests pass between machines unencrypted.",              \
      "Run \"flotilla cluster up --encrypt\".")                                                    \
    X(PROBLEM_FIREWALL_FAILED, "firewall_failed", NODE, CRITICAL, 10, IS_LOCAL,                    \
      "The firewall of {subject} is not as configured",                                            \
      "{detail}",                                                                                  \
      "Fix the cause on that machine. The node keeps trying.")                                     \
    X(PROBLEM_PEER_PORT_BLOCKED, "peer_port_blocked", NODE, WARNING, 4, IS_LOCAL | AFTER_NODE,     \
      "The peer port of {subject} accepts no new connections",                                     \
      "Another node cannot connect to {address}. Two nodes with a blocked port lose contact "      \
      "when either one restarts.",                                                                 \
      "Allow TCP to {address} from the other nodes, in the firewalls of that machine and of "      \
      "its provider.")                                                                             \
    X(PROBLEM_CONTAINERS_BLOCKED, "containers_blocked", NODE, CRITICAL, 4, IS_LOCAL,               \
      "A firewall on {subject} drops the packets of containers",                                   \
      "The node cannot add its rules to that firewall.",                                           \
      "Run on that machine: {command}")                                                            \
    X(PROBLEM_NETWORK_OVERLAP, "network_overlap", NODE, WARNING, 0, IS_LOCAL,                      \
      "A network of {subject} overlaps the addresses of services",                                 \
      "{network} on {interface} lies in {range}, so connections to services or to that network "   \
      "can fail.",                                                                                 \
      "Give that network other addresses.")                                                        \
    X(PROBLEM_PORT_EXPOSED, "port_exposed", SERVICE, WARNING, 0, IS_LOCAL,                         \
      "{subject} has opened the undeclared port {part} to the internet",                           \
      "The process listens on a public address of {node}, where no route protects it.",            \
      "Make it listen on 127.0.0.1, or run \"flotilla cluster configure firewall all-ports\" "     \
      "on each machine.")                                                                          \
    X(PROBLEM_ADDRESS_CONFLICT, "address_conflict", SERVICE, WARNING, 10, IS_LOCAL,                \
      "The container {part} has the same address as a container on another node",                  \
      "Other nodes cannot reach it at its own address. The name of its service still works.",      \
      "Run \"flotilla app restart {subject}\".")                                                   \
    /* services */                                                                                 \
    X(PROBLEM_SERVICES_NOT_ISOLATED, "services_not_isolated", NODE, WARNING, 10, IS_LOCAL,         \
      "Services on {subject} are not isolated",                                                    \
      "The node's keys and the secrets of all services are readable by {services}: {detail}.",     \
      "{advice}.")                                                                                 \
    X(PROBLEM_PROJECTS_NOT_SEPARATED, "projects_not_separated", NODE, WARNING, 10, IS_LOCAL,       \
      "{subject} does not filter the connections between projects",                                \
      "The service {service} can connect directly to the instances of other projects, although "   \
      "a project is isolated: {detail}.",                                                          \
      "Install nftables, start the server as root, and remove \"user\" from the service file. "    \
      "See \"Isolated projects\" in docs/guides/networking.md.")                                   \
    X(PROBLEM_SECRET_EXPOSED, "secret_exposed", NODE, WARNING, 0, IS_LOCAL,                        \
      "Services on {subject} may have read the cluster secret",                                    \
      "An earlier version of Flotilla did not isolate some releases on this node. Their "          \
      "instances could read the node's keys and the secrets of all services.",                     \
      "Rotate the cluster secret: see \"Exposed secrets\" in docs/guides/deployments.md. If you "  \
      "trust all services, delete {path} on that machine instead.")                                \
    X(PROBLEM_PLACEMENT_BLOCKED, "placement_blocked", SERVICE, WARNING, 15,                        \
      IS_OF_DEPLOYMENT | IS_SERVICE | AFTER_NODE,                                                  \
      "{subject} is waiting for placement",                                                        \
      "{detail}",                                                                                  \
      "Run \"flotilla why {subject}\".")                                                           \
    X(PROBLEM_INSTANCE_EVICTED, "instance_evicted", SERVICE, WARNING, 0,                           \
      IS_LOCAL | IS_OF_DEPLOYMENT | IS_SERVICE,                                                    \
      "An instance of {subject} on {part} was stopped for its disk use",                           \
      "{detail}.",                                                                                 \
      "Run \"flotilla ps\" to see the disk use of all instances.")                                 \
    X(PROBLEM_DATA_LEFT_BEHIND, "data_left_behind", SERVICE, WARNING, 0, IS_OF_DEPLOYMENT,         \
      "{subject} has left data behind on {part}",                                                  \
      "An instance was replaced on another node, and started without the data in {path}. That "    \
      "data is in the volume {volume}, which is kept until you delete it.",                        \
      "Save the data with \"flotilla volume backup\", or run \"flotilla volume rm {volume}\".")    \
    X(PROBLEM_DATABASE_OUTSIDE_VOLUME, "database_outside_volume", SERVICE, WARNING, 0,             \
      IS_LOCAL | IS_OF_DEPLOYMENT,                                                                 \
      "{subject} keeps a database outside every volume",                                           \
      "The instance {part} has written to {path}. That data has no backup, and can be lost "       \
      "with the next release or restart.",                                                         \
      "Run \"flotilla volume capture {part} VOLUME\". If the data is not needed, list the path "   \
      "in \"disposable\" in the service file.")                                                    \
    X(PROBLEM_FILES_OUTSIDE_VOLUME, "files_outside_volume", SERVICE, WARNING, 10,                  \
      IS_LOCAL | IS_OF_DEPLOYMENT,                                                                 \
      "{subject} keeps files outside every volume",                                                \
      "The instance {part} has written files such as {path}. They have no backup, and can "        \
      "be lost with the next release or restart.",                                                 \
      "Run \"flotilla volume capture {part} VOLUME DIRECTORY\". If the files are not needed, "     \
      "list their directory in \"disposable\" in the service file.")                               \
    X(PROBLEM_DATABASE_UNUSED, "database_unused", SERVICE, WARNING, 60,                            \
      IS_LOCAL | IS_OF_DEPLOYMENT,                                                                 \
      "No service has ever used the database {subject}",                                           \
      "The service {service} needs the database and is running, so it may keep its data "          \
      "elsewhere.",                                                                                \
      "Check that {service} reads the variables of the database, or remove the database.")         \
    X(PROBLEM_OUT_OF_MEMORY, "out_of_memory", SERVICE, WARNING, 0, IS_OF_DEPLOYMENT | IS_SERVICE,  \
      "{subject} was killed for lack of memory",                                                   \
      "An instance exceeded its memory limit, or its machine ran out of memory.",                  \
      "Raise \"limit.memory\" in the service file, or reduce the memory use.")                     \
    X(PROBLEM_INSTANCE_UNRESPONSIVE, "instance_unresponsive", SERVICE, CRITICAL, 0,                \
      IS_LOCAL | IS_OF_DEPLOYMENT | IS_SERVICE | AFTER_NODE | IS_OUTAGE | IS_SYMPTOM,              \
      "Instance {part} of {subject} is not responding",                                            \
      "{detail}",                                                                                  \
      "Run \"flotilla logs {subject}\". To replace it now, run \"flotilla app restart {subject}\".") \
    X(PROBLEM_CRASH_LOOP, "crash_loop", SERVICE, CRITICAL, 0,                                      \
      IS_OF_DEPLOYMENT | IS_SERVICE | AFTER_SERVICE | IS_OUTAGE | IS_SYMPTOM,                      \
      "Instances of {subject} keep restarting",                                                    \
      "Recent restarts: {restarts}. Last exit: {detail}.",                                         \
      "Run \"flotilla logs {subject}\".")                                                          \
    X(PROBLEM_SERVICE_DOWN, "service_down", SERVICE, CRITICAL, 15,                                 \
      IS_OF_DEPLOYMENT | IS_SERVICE | AFTER_SERVICE | AFTER_NODE | IS_OUTAGE | IS_SYMPTOM,         \
      "{subject} is down",                                                                         \
      "Ready instances: {ready} of {desired}. {detail}",                                           \
      "Run \"flotilla why {subject}\".")                                                           \
    X(PROBLEM_SERVICE_DEGRADED, "service_degraded", SERVICE, WARNING, 30,                          \
      IS_OF_DEPLOYMENT | IS_SERVICE | AFTER_SERVICE | AFTER_NODE | IS_SYMPTOM,                     \
      "{subject} is short of instances",                                                           \
      "Ready instances: {ready} of {desired}. {detail}",                                           \
      "Run \"flotilla why {subject}\".")                                                           \
    X(PROBLEM_SERVICE_FAILING, "service_failing", SERVICE, CRITICAL, 10,                           \
      IS_SERVICE | AFTER_SERVICE | AFTER_QUORUM | AFTER_NODE | IS_OUTAGE | IS_SYMPTOM,             \
      "{subject} is failing its health checks",                                                    \
      "Passing instances: {passing} of {instances}.",                                              \
      "Run \"flotilla discovery show {subject}\".")                                                \
    X(PROBLEM_SERVICE_UNHEALTHY, "service_unhealthy", SERVICE, WARNING, 30,                        \
      IS_SERVICE | AFTER_SERVICE | AFTER_QUORUM | AFTER_NODE | IS_SYMPTOM,                         \
      "{subject} has failing instances",                                                           \
      "Passing instances: {passing} of {instances}.",                                              \
      "Run \"flotilla discovery show {subject}\".")                                                \
    X(PROBLEM_DEPENDENCY_STOPPED, "dependency_stopped", SERVICE, CRITICAL, 0,                      \
      IS_OF_DEPLOYMENT | IS_OUTAGE,                                                                \
      "{subject} is stopped, and its callers are failing",                                         \
      "An operator has stopped the service.",                                                      \
      "Run \"flotilla app start {subject}\".")                                                     \
    X(PROBLEM_BREAKER_FORCED, "breaker_forced", SERVICE, WARNING, 0, IS_SERVICE | IS_OUTAGE,       \
      "The circuit breaker for {target} is open",                                                  \
      "An operator forced the breaker open.",                                                      \
      "Run \"flotilla gateway breaker ls\", and set the breaker to \"auto\".")                     \
    X(PROBLEM_ACCESS_DENIED, "access_denied", SERVICE, WARNING, 0, IS_LOCAL | IS_OF_DEPLOYMENT,    \
      "{subject} lacks a permission",                                                              \
      "ACLs denied a {protocol} request, or filtered its result: {request}.",                      \
      "{remedy}")                                                                                  \
    X(PROBLEM_DOCUMENT_UNREAD, "document_unread", CLUSTER, WARNING, 0, IS_LOCAL,                   \
      "No deployed service gets the change of {key}",                                              \
      "The project {project} is isolated, and reads only its own Nacos documents. Changes of "     \
      "the last day that no project has: {documents}.",                                            \
      "Publish with the namespace {project}/{namespace}, or run \"flotilla import nacos\" with "   \
      "--project. Delete the shared key unless a client outside Flotilla reads it.")               \
    X(PROBLEM_NACOS_UNLISTED, "nacos_unlisted", SERVICE, WARNING, 10, IS_LOCAL,                    \
      "Nacos clients cannot find {subject}",                                                       \
      "A client gets an empty list in the namespace public and the group DEFAULT_GROUP. The "      \
      "service runs, but has not registered there, or has deregistered.",                          \
      "Give the client the namespace and the group in which {subject} registers, or make the "     \
      "service register in public.")                                                               \
    X(PROBLEM_DUBBO_ISOLATED, "dubbo_isolated", SERVICE, WARNING, 10, IS_LOCAL,                    \
      "A Dubbo consumer cannot find {subject}",                                                    \
      "The isolated project {project} has a provider, but a consumer outside that project gets "   \
      "an empty list from Nacos.",                                                                 \
      "Deploy the consumer in {project}, or set \"isolated: false\" in that project.")             \
    X(PROBLEM_DUBBO_EXTERNAL, "dubbo_external", SERVICE, WARNING, 10, IS_LOCAL,                    \
      "An isolated Dubbo consumer cannot find {subject}",                                          \
      "A provider runs outside the isolated project {project}, so a consumer in that project "     \
      "gets an empty list from Nacos.",                                                            \
      "Add \"external:{subject}\" to \"needs\" of the consumer.")                                  \
    X(PROBLEM_MIRROR_OFF, "mirror_off", SERVICE, WARNING, 10, IS_LOCAL,                            \
      "ZooKeeper clients cannot find {subject}",                                                   \
      "A client found no znodes of this service under {root}. Instances that only other "          \
      "protocols list: {instances}.",                                                              \
      "Run \"flotilla cluster settings set zookeeper.mirror.spring {root}\". For Dubbo or plain Curator " \
      "clients, set zookeeper.mirror.dubbo or zookeeper.mirror.plain instead.")                    \
    X(PROBLEM_ERROR_RATE, "error_rate", SERVICE, CRITICAL, 0,                                      \
      IS_SERVICE | AFTER_SERVICE | IS_OUTAGE | IS_SYMPTOM,                                         \
      "{subject} is failing {percent}% of its requests",                                           \
      "{failed} of the last {requests} requests got a 5xx response.",                              \
      "Run \"flotilla cluster changes\" and \"flotilla logs {subject}\".")                         \
    X(PROBLEM_BREAKER_OPEN, "breaker_open", SERVICE, CRITICAL, 0,                                  \
      IS_SERVICE | AFTER_SERVICE | IS_OUTAGE | IS_SYMPTOM,                                         \
      "The circuit breaker for {subject} is open",                                                 \
      "Too many requests failed, so the gateway rejects new ones.",                                \
      "Run \"flotilla gateway breaker ls\" and \"flotilla logs {subject}\".")                      \
    X(PROBLEM_INSTANCE_EJECTED, "instance_ejected", SERVICE, WARNING, 0,                           \
      IS_SERVICE | AFTER_SERVICE | AFTER_NODE | IS_SYMPTOM,                                        \
      "The circuit breaker is open for an instance of {subject}",                                  \
      "Too many requests failed or timed out at {instance}.",                                      \
      "Run \"flotilla gateway breaker ls\" and \"flotilla logs {subject}\".")                      \
    X(PROBLEM_LATENCY, "latency", SERVICE, WARNING, 0, AFTER_SERVICE | IS_OUTAGE | IS_SYMPTOM,     \
      "{subject} is much slower than usual",                                                       \
      "{slow} of the last {requests} requests took longer than {threshold_ms}.",                   \
      "Run \"flotilla gateway top\" and \"flotilla cluster changes\".")                            \
    X(PROBLEM_TRACED_ERRORS, "traced_errors", SERVICE, CRITICAL, 4,                                \
      IS_LOCAL | AFTER_SERVICE | IS_OUTAGE | IS_SYMPTOM,                                           \
      "{subject} is failing {percent}% of its traced requests",                                    \
      "{failed} of the last {requests} spans report an error.",                                    \
      "Run \"flotilla cluster changes\" and \"flotilla logs {subject}\".")                         \
    X(PROBLEM_CALLS_FAILING, "calls_failing", SERVICE, WARNING, 4, IS_LOCAL | IS_SYMPTOM,          \
      "{part} is failing the calls from {subject}",                                                \
      "{failed} of the last {requests} spans report an error.",                                    \
      "Run \"flotilla cluster changes\" and \"flotilla logs {subject}\".")                         \
    X(PROBLEM_RELEASE_FAILED, "release_failed", SERVICE, WARNING, 0, IS_OF_DEPLOYMENT,             \
      "Release {release} of {subject} failed",                                                     \
      "{detail}",                                                                                  \
      "Run \"flotilla why {subject}\", and deploy a corrected release.")                           \
    X(PROBLEM_RELEASE_ROLLED_BACK, "release_rolled_back", SERVICE, WARNING, 0, IS_OF_DEPLOYMENT,   \
      "Release {release} of {subject} was rolled back",                                            \
      "{detail}",                                                                                  \
      "Run \"flotilla why {subject}\", and deploy a corrected release.")                           \
    X(PROBLEM_ROLLOUT_STUCK, "rollout_stuck", SERVICE, WARNING, 0,                                 \
      IS_OF_DEPLOYMENT | AFTER_QUORUM | AFTER_SERVICE,                                             \
      "Release {release} of {subject} is stuck in the {phase} phase",                              \
      "The rollout has made no progress for 10 minutes. {detail}",                                 \
      "Run \"flotilla why {subject}\".")                                                           \
    X(PROBLEM_DEPLOYMENT_HALTED, "deployment_halted", PROJECT, CRITICAL, 0, 0,                     \
      "Deployment {deployment} of {subject} has halted with old and new releases",                 \
      "{detail}",                                                                                  \
      "Deploy a corrected version, run \"flotilla rollback --project {subject}\", or keep what "   \
      "runs with \"flotilla app deployments accept --project {subject}\".")                        \
    X(PROBLEM_JOB_FAILED, "job_failed", SERVICE, WARNING, 0, IS_OF_DEPLOYMENT,                     \
      "Run {run} of {subject} failed",                                                             \
      "{detail}",                                                                                  \
      "Run \"flotilla why {subject}\", and run the job again.")                                    \
    /* the gateway */                                                                              \
    X(PROBLEM_ROUTE_UNUSABLE, "route_unusable", CLUSTER, WARNING, 0, 0,                            \
      "A gateway route rejects its requests because of its configuration",                         \
      "These routes are invalid, lack their authentication policy or a secret, or need two kinds " \
      "of credentials: {routes}.",                                                                 \
      "Run \"flotilla gateway route explain GET URL\" to see the cause, and correct the gateway file or " \
      "set the secret.")                                                                           \
    X(PROBLEM_GUARD_LIFTED, "guard_lifted", CLUSTER, WARNING, 0, 0,                                \
      "A gateway route lifts the protection of a broader route",                                   \
      "These routes replace an inherited guard with a guard of another kind: {routes}.",           \
      "Add \"guards: combine\" to the gateway file to apply both guards, or \"guards: replace\" "  \
      "to keep this behavior.")                                                                    \
    /* certificates */                                                                             \
    X(PROBLEM_CERTIFICATE_EXPIRED, "certificate_expired", CERTIFICATE, CRITICAL, 0, 0,             \
      "The certificate for {subject} has expired",                                                 \
      "{detail}",                                                                                  \
      "Run \"flotilla gateway certificate ls\", and renew or replace the certificate.")            \
    X(PROBLEM_CERTIFICATE_EXPIRING, "certificate_expiring", CERTIFICATE, WARNING, 0, 0,            \
      "The certificate for {subject} expires in {left_ms}",                                        \
      "{detail}",                                                                                  \
      "Run \"flotilla gateway certificate ls\", and renew or replace the certificate.")            \
    X(PROBLEM_CERTIFICATE_MISSING, "certificate_missing", CERTIFICATE, CRITICAL, 0, 0,             \
      "{subject} has no certificate",                                                              \
      "{detail}",                                                                                  \
      "Run \"flotilla gateway certificate ls\", and check that the CA can reach the gateway.")     \
    X(PROBLEM_CERTIFICATE_NOT_RENEWED, "certificate_not_renewed", CERTIFICATE, WARNING, 0, 0,      \
      "The certificate for {subject} could not be renewed",                                        \
      "{detail}",                                                                                  \
      "Run \"flotilla gateway certificate ls\", and check that the CA can reach the gateway.")     \
    X(PROBLEM_CERTIFICATE_KEY, "certificate_key", CERTIFICATE, WARNING, 90, IS_LOCAL,              \
      "The key of the certificate for {subject} has an error",                                     \
      "{detail}",                                                                                  \
      "Give all nodes the same cluster secret, or set the certificate again.")                     \
    X(PROBLEM_TLS_EXPIRED, "tls_expired", NODE, CRITICAL, 0, IS_LOCAL,                             \
      "A TLS certificate of {subject} has expired",                                                \
      "The certificate is in a file that \"tls-certificate\" names.",                              \
      "Install a new certificate at that path, and send SIGHUP to the server.")                    \
    X(PROBLEM_TLS_EXPIRING, "tls_expiring", NODE, WARNING, 0, IS_LOCAL,                            \
      "A TLS certificate of {subject} expires in {left_ms}",                                       \
      "The certificate is in a file that \"tls-certificate\" names.",                              \
      "Install a new certificate at that path, and send SIGHUP to the server.")                    \
    X(PROBLEM_NODE_CERTIFICATE, "node_certificate_failed", NODE, CRITICAL, 10,                     \
      IS_LOCAL | AFTER_QUORUM,                                                                     \
      "{subject} cannot issue its TLS certificate",                                                \
      "The node's TLS listeners use the cluster's CA, but {detail}.",                              \
      "{advice}")                                                                                  \
    /* access control */                                                                           \
    X(PROBLEM_TOKEN_EXPIRING, "token_expiring", TOKEN, WARNING, 0, 0,                              \
      "The token {name} expires in {left_ms}",                                                     \
      "The token is in use, and its requests will then be denied.",                                \
      "Give its users a new token, and run \"flotilla access token rm {subject}\".")               \
    /* backups */                                                                                  \
    X(PROBLEM_BACKUP_FAILED, "backup_failed", CLUSTER, WARNING, 0, 0,                              \
      "The last off-site backup has failed",                                                       \
      "{detail} (last success: {succeeded})",                                                      \
      "Run \"flotilla backups status\". The cluster tries again within an hour, or at once after " \
      "\"flotilla backups schedule\".")                                                            \
    X(PROBLEM_BACKUP_OVERDUE, "backup_overdue", CLUSTER, CRITICAL, 0, AFTER_QUORUM,                \
      "The off-site backup is {late_ms} overdue",                                                  \
      "No backup has succeeded since the scheduled time (last success: {succeeded}).",             \
      "Run \"flotilla backups status\".")                                                          \
    X(PROBLEM_VOLUME_NOT_BACKED_UP, "volume_not_backed_up", CLUSTER, WARNING, 600, AFTER_QUORUM,   \
      "Volume {part} has no recent backup",                                                        \
      "The loss of one disk would lose its data (last backup: {succeeded}).",                      \
      "Run \"flotilla backups now\", or set \"backup.skip\" in the service file.")                 \
    X(PROBLEM_VOLUME_BACKUP_INCONSISTENT, "volume_backup_inconsistent", CLUSTER, WARNING, 0, 0,    \
      "The backup of volume {part} may be inconsistent",                                           \
      "Its files were copied in use or after a crash, so a database may not start from them.",     \
      "Set \"backup.dump\" or \"backup.prepare\" in the service file, and run "                    \
      "\"flotilla backups now\" while the service runs.")                                          \
    X(PROBLEM_VOLUME_BACKUP_SAME_NODE, "volume_backup_same_node", CLUSTER, WARNING, 600,           \
      AFTER_QUORUM,                                                                                \
      "Volume {part} has no second copy",                                                          \
      "The volume and its last backup are both on {where}.",                                       \
      "Run \"flotilla backups now\" while another node is reachable.")                             \
    X(PROBLEM_BACKUP_SPACE_LOW, "backup_space_low", CLUSTER, WARNING, 0, 0,                        \
      "Backups of volume {part} expire early",                                                     \
      "{where} is short of disk space, so its older backups were deleted.",                        \
      "Free disk space on that node, keep fewer backups, or schedule off-site backups.")           \
    X(PROBLEM_BACKUP_VERIFICATION_FAILED, "backup_verification_failed", CLUSTER, CRITICAL, 0, 0,   \
      "The backup of volume {part} has failed its verification",                                   \
      "Backup {backup} may not restore: {detail}",                                                 \
      "Fix the cause, and run \"flotilla backups now\" and \"flotilla backups verify\".")          \
    X(PROBLEM_BACKUP_NOT_VERIFIED, "backup_not_verified", CLUSTER, WARNING, 0, 0,                  \
      "The backups of volume {part} cannot be verified",                                           \
      "No verification was possible for three days: {detail}",                                     \
      "Fix the cause, and run \"flotilla backups verify\".")                                       \
    X(PROBLEM_WAL_ARCHIVE_BEHIND, "wal_archive_behind", CLUSTER, WARNING, 120, AFTER_QUORUM,       \
      "The WAL archive of volume {part} is behind",                                                \
      "Last archived commit: {succeeded}. {detail}",                                               \
      "Fix the cause. The archive then continues automatically; see \"flotilla backups status\".") \
    X(PROBLEM_LOCAL_BACKUP_OVERDUE, "local_backup_overdue", NODE, WARNING, 2, IS_LOCAL,            \
      "The nightly backup of {subject} is overdue",                                                \
      "flotilla-backup.service has not succeeded for {age_ms}.",                                   \
      "Run \"journalctl -u flotilla-backup\" on that machine, fix the cause, and run "             \
      "\"systemctl start flotilla-backup\".")                                                      \
    /* alerting */                                                                                 \
    X(PROBLEM_NOTIFICATION_UNDELIVERED, "notification_undelivered", ALERTING, CRITICAL, 15,        \
      IS_LOCAL,                                                                                    \
      "Notifications of the {part} {subject} are not delivered",                                   \
      "{detail}",                                                                                  \
      "Run \"flotilla alerts {part}s test {subject}\", and correct the URL or repair the network.")\
    X(PROBLEM_RULE_FAILING, "rule_failing", ALERTING, WARNING, 10, IS_LOCAL,                       \
      "Alerting rule {subject} cannot be evaluated",                                               \
      "{detail}",                                                                                  \
      "Run \"flotilla alerts rules ls\", and correct the rule's query.")                           \
    X(PROBLEM_RULE_DATA_MISSING, "rule_data_missing", CLUSTER, WARNING, 30,                        \
      IS_LOCAL | AFTER_QUORUM | AFTER_NODE,                                                        \
      "Rules are evaluated with partial data",                                                     \
      "Affected rules: {rules}. Their alerts do not resolve while their series are missing. The "  \
      "cause: {detail}.",                                                                          \
      "Correct the cause. If a node is missing, start it, or remove it with \"flotilla cluster members " \
      "rm\".")                                                                                     \
    X(PROBLEM_RULES_LATE, "rules_late", NODE, WARNING, 30, IS_LOCAL,                               \
      "{subject} evaluates rules late",                                                            \
      "Rules that are late by more than their interval: {rules}. The slowest rule is {slowest}, "  \
      "which takes {duration_ms}.",                                                                \
      "Give the slow rules a longer interval or a shorter range, or give the node more CPU time.") \
    X(PROBLEM_ALERT_FIRING, "alert_firing", ALERTING, WARNING, 0, IS_LOCAL,                        \
      "Alerting rule {subject} is firing",                                                         \
      "Firing alerts that are not silenced: {alerts}.",                                            \
      "Run \"flotilla alerts ls\".")                                                               \
    /* the end of the table */
/* clang-format on */

#endif
