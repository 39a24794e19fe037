# It registers itself, as a client of Consul: with "listen: none" the fleet does not do so, too.
name: orders
run: exec python3 -B orders.py
dir: .
ignore: __pycache__/
listen: none
needs: registry:consul
scale: 2
place: {spread: zone}
rollout: {steps: [], healthy: 0s, watch: 0s}
