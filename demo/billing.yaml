# A worker: it has no port.
name: billing
run: exec python3 -B billing.py
dir: ../examples/shop/backend
ignore: __pycache__/
listen: none
needs: [queue:ORDERS, registry:consul]
rollout: {steps: [], healthy: 0s, watch: 0s}
