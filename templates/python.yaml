{{?listens}}# The service must listen on $HOST:$PORT.
run: {{command|yaml}}
# This directory is uploaded. Instances run in a read-only copy.
dir: {{upload}}
gitignore: true
include: [{{include|list}}]
ignore: [.env, '.env.*'{{ignore}}]
private_tmp: true
env:
  PYTHONPATH: .flotilla
  PYTHONUNBUFFERED: '1'
  ASGI_APPLICATION: {{application|yaml}}
  {{*env}}
