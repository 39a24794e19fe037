{{name}}:
  image: postgres:{{version}}
  pull: missing
  port: 5432
  protocol: tcp
  volumes: ['{{data}}-data:/var/lib/postgresql']
  generate_secrets: [{{data}}-password]
  env:
    POSTGRES_USER: app
    POSTGRES_DB: app
    POSTGRES_PASSWORD: secret:{{data}}-password
    PGDATA: /var/lib/postgresql/pgdata
    PGUSER: app
    FLOTILLA_OWNS_VOLUME: '1'
  password: {variable: POSTGRES_PASSWORD, apply: flotilla-recipe postgres-password-1}
  provides:
    DATABASE_URL: &url postgresql://app${secret:{{data}}-password|login_suffix}:${secret:{{data}}-password|url}@${{{NAME}}_HOST}:${{{NAME}}_PORT}/app
    {{NAME}}_URL: *url
    SPRING_DATASOURCE_URL: jdbc:postgresql://${{{NAME}}_HOST}:${{{NAME}}_PORT}/app
    SPRING_DATASOURCE_USERNAME: app${secret:{{data}}-password|login_suffix}
    SPRING_DATASOURCE_PASSWORD: secret:{{data}}-password
  container:
    entrypoint: [sh, -c, '@postgres-1.start.sh', postgres]
    user: postgres
    shm_size: 256MiB
  # Crash recovery can take hours, and a restart would begin it again.
  health: {ready: {run: 'test -e /dev/shm/has-login && pg_isready --host 127.0.0.1'}, start: 24h}
  rollout: {watch: off, deadline: 24h}
  stop: {signal: SIGINT, grace: 60s}
  backup:
    covers: [.]
    dump: flotilla-recipe postgres-1 dump
    restore: flotilla-recipe postgres-1 restore
    verify: flotilla-recipe postgres-1 verify
