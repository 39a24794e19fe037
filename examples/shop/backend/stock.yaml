# It registers itself, as a client of Eureka: with "listen: none" the fleet does not do so, too.
name: stock
run: exec python3 -B stock.py
dir: .
ignore: [__pycache__/, tour/]
listen: none
needs: registry:eureka
env: {OTHERS: storefront prices}
test: python3 -B gates.py Stock
scale: 2
place: {spread: zone}
rollout: {steps: none, healthy: 0s, watch: off}
