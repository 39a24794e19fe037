helpers: [prepare.go]
prepare: ['{{cd}}go run .flotilla/prepare.go .']
run: .flotilla/build/server-$(uname -m)
dir: '{{dir}}'
gitignore: 'true'
include: [.flotilla]
ignore: [.env, '.env.*']
env:
  GIN_MODE: release
