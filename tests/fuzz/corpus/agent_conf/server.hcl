# A server.
datacenter = "dc1"
data_dir   = "/opt/consul" // beside it
server     = true
bootstrap_expect = 3
retry_join = ["10.0.0.1", "consul2:8301",]
ports { http = 8500, https = -1 }
/* several
   lines */
acl = {
  enabled = true
  tokens { agent = "\u00e4\ud83d\ude00\n" }
}
ui_config { enabled = true }
flotilla { edges = 2 }
node_meta { rack = "a" }
