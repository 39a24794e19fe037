# A worker: it has no port.
name: billing
run: exec python3 -Bu billing.py
dir: .
ignore: __pycache__/
listen: none
needs: queue:ORDERS
rollout: {steps: [], healthy: 0s, watch: 0s}
