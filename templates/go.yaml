# Builds the package for the nodes' architectures.
prepare: go run .flotilla/prepare.go {{package}}
run: .flotilla/build/server-$(uname -m)
# This directory is uploaded. Instances run in a read-only copy.
dir: .
gitignore: true
include: [.flotilla]
ignore: [.env, '.env.*']
private_paths: {{private_paths}}
private_tmp: true
env:
  GIN_MODE: release
