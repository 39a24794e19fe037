# Collects the packages for each of these Python versions. You can remove those that no node has.
prepare: python3 .flotilla/prepare.py 3.11 3.12 3.13{{with}}
# The service must listen on $HOST:$PORT.
run: {{run}}
# This directory is uploaded. Instances run in a read-only copy.
dir: .
gitignore: true
include: [.flotilla]
ignore: [.env, '.env.*'{{ignore}}]
private_tmp: true
env:
  PYTHONPATH: .flotilla
  PYTHONUNBUFFERED: '1'
  ASGI_APPLICATION: {{application}}
