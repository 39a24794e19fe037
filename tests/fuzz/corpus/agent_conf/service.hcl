service {
  name = "web"
  port = 80
  tags = ["a", "b"]
  weights { passing = 5 }
  tagged_addresses "lan" { address = "10.0.0.1", port = 81 }
  check {
    http = "http://localhost/health"
    interval = "10s"
    header { Accept = ["text/plain"] }
    body = <<-EOT
      {"a": 1}
      EOT
  }
}
