services:
  app:
    build: .
    restart: on-failure
    ports:
      - "8081:8080"
    environment:
      SPRING_DATASOURCE_URL: jdbc:mariadb://db/ledger
      SPRING_DATASOURCE_USERNAME: ledger
      SPRING_CONFIG_IMPORT: configtree:/run/secrets/
      JAVA_TOOL_OPTIONS: -XX:TieredStopAtLevel=1 -XX:+UseSerialGC
    secrets:
      - source: db_password
        target: spring.datasource.password
    mem_limit: 512m
    depends_on:
      - db

  db:
    image: mariadb:10.11
    restart: always
    command: --character-set-server=utf8mb4 --innodb-log-file-size=16M
    environment:
      MARIADB_ROOT_PASSWORD: root-password
      MARIADB_DATABASE: ledger
      MARIADB_USER: ledger
      MARIADB_PASSWORD_FILE: /run/secrets/db_password
      TZ: ${TZ:-UTC}
    secrets:
      - db_password
    volumes:
      - ./db/schema.sql:/docker-entrypoint-initdb.d/schema.sql

secrets:
  db_password:
    file: db/password.txt
