# Patroni keeps its leader lock, its settings and its list of members below this prefix.
key_prefix "service/postgres/" { policy = "write" }
session_prefix "" { policy = "write" }
