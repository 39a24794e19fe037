# It registers itself, as a client of Consul. Checkout is called through the gateway, at $CHECKOUT_URL.
name: storefront
run: exec node server.js
dir: .
listen: none
needs: [registry:consul, checkout]
test: node catalog.test.js
scale: 2
place: {spread: zone}
rollout: {steps: none, healthy: 0s, watch: off}
