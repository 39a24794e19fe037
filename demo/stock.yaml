# It registers itself, as a client of Eureka: with "listen: none" the fleet does not do so, too.
name: stock
run: exec python3 -B stock.py
dir: .
ignore: __pycache__/
listen: none
needs: registry:eureka
scale: 2
place: {spread: zone}
rollout: {steps: [], healthy: 0s, watch: 0s}
