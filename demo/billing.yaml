# A worker: it has no port. It holds an order called slow..., so that the tour can kill it with one in hand.
name: billing
run: exec python3 -B billing.py
dir: ../examples/shop/backend
ignore: __pycache__/
listen: none
needs: [queue:ORDERS, registry:consul]
env: {HOLD_SLOW: "yes"}
rollout: {steps: [], healthy: 0s, watch: 0s}
