watches = [
  { type = "key" key = "/app/level" args = ["/bin/true"] stale = true },
  { type = "checks" state = "critical" handler = "true" },
  { type = "service" service = "web" tag = ["a", "b"] passingonly = true handler_type = "http"
    http_handler_config { path = "https://localhost:1/x" method = "PUT" timeout = "1s" header { x-a = ["b"] } } },
]
