# It publishes to the queue, which it finds at $QUEUE_URL.
name: checkout
run: exec python3 -B checkout.py
dir: .
ignore: __pycache__/
needs: queue:ORDERS
rollout: {steps: [], healthy: 0s, watch: 0s}
