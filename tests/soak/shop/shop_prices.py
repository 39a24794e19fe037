"""The shop's inner service. It returns each request's body, so that a marker crosses the network in both directions."""

from shop_http import serve

serve(lambda path, body: body)
