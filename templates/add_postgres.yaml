{{name}}:
  image: postgres:{{version}}
  pull: missing
  port: 5432
  protocol: tcp
  volumes: ['{{name}}-data:/var/lib/postgresql']
  generate_secrets: [{{name}}-password]
  env:
    POSTGRES_USER: app
    POSTGRES_DB: app
    POSTGRES_PASSWORD: secret:{{name}}-password
    PGDATA: /var/lib/postgresql/pgdata
    PGUSER: app
  # The services that have {{name}} in "needs" start after it, and get these variables.
  provides:
    DATABASE_URL: postgresql://app:${secret:{{name}}-password}@{{address}}/app
    {{own_url}}: postgresql://app:${secret:{{name}}-password}@{{address}}/app
    SPRING_DATASOURCE_URL: jdbc:postgresql://{{address}}/app
    SPRING_DATASOURCE_USERNAME: app
    SPRING_DATASOURCE_PASSWORD: secret:{{name}}-password
  # The temporary server that initializes a new database does not listen on TCP.
  health: {ready: {run: pg_isready --host 127.0.0.1}}
  container: {shm_size: 256MiB}
  stop: {signal: SIGINT, grace: 60s}
  rollout: {watch: off}
  {{>backup_postgres.yaml}}
