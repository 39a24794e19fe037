# Dubbo keeps providers, consumers, its mapping of interfaces and its metadata below this path.
znode_prefix "/dubbo" { policy = "write" }
