# A release of hello that answers with errors. It gets half of the requests, until they have shown that.
name: hello
run: exec python3 -B hello.py --broken
dir: .
ignore: __pycache__/
scale: 2
rollout: {steps: [50% for 1m], healthy: 0s, low_traffic: rollback}
