{{name}}:
  image: {{program}}:{{version}}
  pull: missing
  port: 3306
  protocol: tcp
  volumes: ['{{data}}-data:/var/lib/mysql']
  generate_secrets: [{{data}}-password, {{data}}-root-password]
  env:
    MYSQL_USER: app
    MYSQL_DATABASE: app
    MYSQL_PASSWORD: secret:{{data}}-password
    MYSQL_ROOT_PASSWORD: secret:{{data}}-root-password
  password: {variable: MYSQL_PASSWORD, apply: flotilla-recipe mysql-password-1}
  provides:
    DATABASE_URL: &url mysql://app:${secret:{{data}}-password|url}@${{{NAME}}_HOST}:${{{NAME}}_PORT}/app
    {{NAME}}_URL: *url
    SPRING_DATASOURCE_URL: jdbc:{{program}}://${{{NAME}}_HOST}:${{{NAME}}_PORT}/app
    SPRING_DATASOURCE_USERNAME: app
    SPRING_DATASOURCE_PASSWORD: secret:{{data}}-password
  container:
    entrypoint: [sh, -c, '@mysql-1.start.sh', mysql]
  # Crash recovery can take hours, and a restart would begin it again.
  health:
    ready:
      run: >-
        test -e /dev/shm/has-login &&
        MYSQL_PWD=$MYSQL_ROOT_PASSWORD $(command -v mariadb-admin || echo mysqladmin) -h 127.0.0.1 -u root ping
    start: 24h
  rollout: {watch: off, deadline: 24h}
  stop: {grace: 60s}
  backup:
    covers: [.]
    dump: flotilla-recipe mysql-1 dump
    restore: flotilla-recipe mysql-1 restore
    verify: flotilla-recipe mysql-1 verify
