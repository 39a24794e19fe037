run: {{command|yaml}}
# This directory is uploaded. Instances run in a read-only copy.
dir: {{upload}}
gitignore: true
# Add any other directory that your build writes.
include: [{{include|list}}]
ignore: [.env, '.env.*', .npmrc, node_modules/.cache, .next/cache]
private_tmp: true
env:
  NODE_ENV: production
  {{*env}}
