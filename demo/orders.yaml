# It registers itself, as a client of Consul: with "listen: none" the fleet does not do so, too.
name: orders
run: exec python3 -B -m tour.orders
dir: ../examples/shop/backend
ignore: __pycache__/
listen: none
needs: registry:consul
env: {OTHERS: stock prices}
scale: 2
place: {spread: zone}
rollout: {steps: [], healthy: 0s, watch: 0s}
