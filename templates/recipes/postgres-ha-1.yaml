{{name}}:
  image: haproxy:3.2-alpine
  pull: missing
  port: 5432
  protocol: tcp
  scale: 3
  after: {{name}}-c
  provides:
    DATABASE_URL: &url postgresql://app${secret:{{name}}-password|login_suffix}:${secret:{{name}}-password|url}@${{{NAME}}_HOST}:${{{NAME}}_PORT}/app
    {{NAME}}_URL: *url
    SPRING_DATASOURCE_URL: jdbc:postgresql://${{{NAME}}_HOST}:${{{NAME}}_PORT}/app
    SPRING_DATASOURCE_USERNAME: app${secret:{{name}}-password|login_suffix}
    SPRING_DATASOURCE_PASSWORD: secret:{{name}}-password
  # flotilla connect prints the user and the password in its URL.
  env: {GROUP: '{{name}}', POSTGRES_USER: app, POSTGRES_PASSWORD: 'secret:{{name}}-password'}
  password: {variable: POSTGRES_PASSWORD}
  health: {ready: {run: 'wget -q -O /dev/null http://127.0.0.1:8008/ready', every: 5s, fails: 12}}
  rollout: {steps: none, watch: off}
  run: '@postgres-ha-1.proxy.sh'
# The backups of this member's volume have the whole database. While this member is down, another one takes the dump.
{{name}}-a: &member
  image: ghcr.io/zalando/spilo-17:4.0-p3
  pull: missing
  port: 5432
  expose: [8008]
  protocol: tcp
  volumes: ['{{name}}-data:/var/lib/postgresql']
  place: {replica_group: '{{name}}'}
  generate_secrets: [{{name}}-password, {{name}}-patroni-password, {{name}}-superuser-password]
  needs: ['key:{{keys}}/']
  provides: {}
  env: &env
    GROUP: '{{name}}'
    MEMBER: {{name}}-a
    KEYS: '{{keys}}'
    PG_MAJOR: '{{version}}'
    PATH: /usr/lib/postgresql/{{version}}/bin:/usr/local/bin:/usr/bin:/bin
    PGDATA: /var/lib/postgresql/pgdata
    FLOTILLA_OWNS_VOLUME: '1'
    PGHOST: /tmp
    PGUSER: app
    POSTGRES_USER: app
    POSTGRES_PASSWORD: secret:{{name}}-password
    SUPERUSER_PASSWORD: secret:{{name}}-superuser-password
    PATRONI_RESTAPI_USERNAME: patroni
    PATRONI_RESTAPI_PASSWORD: secret:{{name}}-patroni-password
    PATRONICTL_CONFIG_FILE: /tmp/patroni.yaml
  password: {variable: POSTGRES_PASSWORD, apply: flotilla-recipe postgres-password-1}
  # A new member first copies the whole database.
  health: {ready: {run: pg_isready --host 127.0.0.1}, start: 24h}
  rollout: {watch: off, deadline: 24h}
  container: {user: postgres, shm_size: 256MiB}
  stop: {signal: SIGINT, grace: 60s}
  run: '@postgres-ha-1.start.sh'
  backup: &backup
    covers: [.]
    dump: flotilla-recipe postgres-1 dump
    restore: flotilla-recipe postgres-1 restore
    verify: flotilla-recipe postgres-1 verify
{{name}}-b:
  <<: *member
  after: {{name}}-a
  volumes: ['{{name}}-b-data:/var/lib/postgresql']
  env: {<<: *env, MEMBER: {{name}}-b}
  backup: {<<: *backup, skip: true}
{{name}}-c:
  <<: *member
  after: {{name}}-b
  volumes: ['{{name}}-c-data:/var/lib/postgresql']
  env: {<<: *env, MEMBER: {{name}}-c}
  backup: {<<: *backup, skip: true}
