# The modules of metrics: Prometheus' APIs and scraping.
modules = [
  'proto/promtext',
  'proto/remote_write',
  'lib/scrape_config',
  'control/scrape',
  'serve/prometheus_api',
]
