{{name}}:
  image: {{program}}:{{version}}
  pull: missing
  port: 3306
  protocol: tcp
  volumes: ['{{name}}-data:/var/lib/mysql']
  generate_secrets: [{{name}}-password, {{name}}-root-password]
  env:
    MYSQL_USER: app
    MYSQL_DATABASE: app
    MYSQL_PASSWORD: secret:{{name}}-password
    MYSQL_ROOT_PASSWORD: secret:{{name}}-root-password
  # The services that have {{name}} in "needs" start after it, and get these variables.
  provides:
    DATABASE_URL: mysql://app:${secret:{{name}}-password}@{{address}}/app
    {{own_url}}: mysql://app:${secret:{{name}}-password}@{{address}}/app
    SPRING_DATASOURCE_URL: jdbc:{{program}}://{{address}}/app
    SPRING_DATASOURCE_USERNAME: app
    SPRING_DATASOURCE_PASSWORD: secret:{{name}}-password
  # The temporary server that initializes a new database does not listen on TCP.
  health:
    ready:
      run: MYSQL_PWD=$MYSQL_PASSWORD $(command -v mariadb || echo mysql) -h 127.0.0.1 -u "$MYSQL_USER" -e 'SELECT 1'
  stop: {grace: 60s}
  rollout: {watch: off}
  {{>backup_mysql.yaml}}
