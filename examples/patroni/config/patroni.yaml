# The names, addresses and passwords are in the variables of flotilla.yaml.
scope: postgres
restapi:
  listen: 0.0.0.0:8008
consul:
  # Only Patroni's own heartbeats keep its session alive, so a restart of the node's server causes no failover.
  checks: []

bootstrap:
  # Patroni copies these settings into the key-value store once. Change them later with `patronictl edit-config`.
  dcs:
    ttl: 20
    loop_wait: 2
    retry_timeout: 9
    # A commit waits until a standby has it, and only that standby can take over.
    synchronous_mode: true
    synchronous_mode_strict: true
    postgresql:
      use_pg_rewind: true
      parameters:
        # Limits the log that the primary keeps for a member that is down.
        max_slot_wal_keep_size: 8GB
  initdb: [{encoding: UTF8}, data-checksums]

postgresql:
  listen: 0.0.0.0:5432
  bin_dir: /usr/lib/postgresql/15/bin
  data_dir: /var/lib/postgresql/data
  pgpass: /tmp/pgpass
  authentication:
    superuser: {username: postgres}
    replication: {username: replicator}
  parameters: {unix_socket_directories: /var/run/postgresql}
  pg_hba:
    - local all all peer
    - host all all all scram-sha-256
    - host replication replicator all scram-sha-256
