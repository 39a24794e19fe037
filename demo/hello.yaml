# An ordinary program that listens on $PORT: the fleet registers it.
name: hello
run: exec python3 -B hello.py
dir: .
ignore: __pycache__/
scale: 2
rollout: {steps: [], healthy: 0s, watch: 0s}
