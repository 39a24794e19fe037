# The modules of metrics: Prometheus' APIs and scraping.
modules = [
  'proto/promtext',
  'proto/remote_write',
  'control/scrape',
  'serve/prometheus_api',
]
