# Three orders a second for each instance: `flotilla scale customers 5` is a rush.
name: customers
run: exec python3 -B customers.py
dir: .
ignore: [__pycache__/, tour/]
listen: none
needs: storefront
test: python3 -B gates.py Customers
rollout: {steps: none, healthy: 0s, watch: off}
