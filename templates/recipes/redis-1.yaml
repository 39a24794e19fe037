{{name}}:
  image: redis:{{version}}
  pull: missing
  port: 6379
  protocol: tcp
  volumes: ['{{data}}-data:/data']
  generate_secrets: [{{data}}-password]
  env:
    REDISCLI_AUTH: secret:{{data}}-password
  password: {variable: REDISCLI_AUTH, apply: flotilla-recipe redis-password-1}
  provides:
    REDIS_URL: &url redis://default:${secret:{{data}}-password|url}@${{{NAME}}_HOST}:${{{NAME}}_PORT}
    {{NAME}}_URL: *url
    SPRING_DATA_REDIS_URL: *url
  container:
    entrypoint: [sh, -c, '@redis-1.start.sh', redis]
  # Loading the data can take hours, and a restart would begin it again.
  health: {ready: {run: redis-cli ping | grep PONG}, start: 24h}
  rollout: {watch: off, deadline: 24h}
  stop: {grace: 60s}
  backup:
    covers: [.]
    dump: flotilla-recipe redis-1 dump
    restore: flotilla-recipe redis-1 restore
    verify: flotilla-recipe redis-1 verify
