name: notes
run: python3 -u notes.py
dir: .
route: /notes/*
needs: ["queue:NOTES"]
limit: {memory: 64MiB}
scale: 2
# Short, to be watched: a new release gets half of the requests for 20 s.
rollout: {steps: [50% for 20s], hold_max: 30s, healthy: 1s, watch: off}
# Once the cluster asks for tokens it needs one, too. Give these commands, remove the # of the last line, and deploy again.
#   flotilla access policy put notes 'subject "notes.new" { policy = "write" }  subject_prefix "_INBOX." { policy = "read" }'
#   flotilla access token add --policy notes --save ../notes.token
#   flotilla secret set notes/token < ../notes.token
#env: {QUEUE_TOKEN: "secret:notes/token"}
