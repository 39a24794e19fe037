prepare:
  - {{install}}
  - {{build}}
  - node .flotilla/prepare.cjs
run: {{run}}
# This directory is uploaded. Instances run in a read-only copy.
dir: .
gitignore: true
# Add any other directory that your build writes.
include: {{include}}
ignore: [.env, '.env.*', .npmrc, node_modules/.cache]
private_tmp: true
env:
  NODE_ENV: production
