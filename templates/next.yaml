prepare:
  - {{install}}
  - NEXT_PRIVATE_STANDALONE=true {{build}}
  - node .flotilla/prepare.cjs --next
run: . .flotilla/env.sh && HOSTNAME=$HOST node server.js
# Only the standalone server is uploaded. Instances run in a read-only copy.
dir: .flotilla/build/app
ignore: [.env, '.env.*']
writable: [.next]
private_tmp: true
env:
  NODE_ENV: production
