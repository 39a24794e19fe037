name: notes
run: python3 -u notes.py
dir: .
route: /notes/*
needs: ["queue:NOTES"]
limit: {memory: 64MiB}
scale: 2
# Short, to be watched: a new release gets half of the requests for 20 s.
rollout: {steps: [50% for 20s], hold_max: 30s, healthy: 1s, watch: off}
