{{?unknown}}# Replace this with the command that starts your service.
{{?route}}# The service must listen on $HOST:$PORT.
run: {{run}}
prepare: {{prepare}}
# This directory is uploaded. Instances run in a read-only copy.
dir: .
gitignore: true
include: {{include}}
ignore: [.env, '.env.*'{{ignore}}]
private_tmp: true
# env: {LOG_LEVEL: info}
