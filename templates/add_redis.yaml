{{name}}:
  image: redis:{{version}}
  pull: missing
  port: 6379
  protocol: tcp
  volumes: ['{{name}}-data:/data']
  generate_secrets: [{{name}}-password]
  env:
    REDISCLI_AUTH: secret:{{name}}-password
  # Redis syncs each write to disk before it responds.
  run: |
    exec docker-entrypoint.sh redis-server - --appendonly yes --appendfsync always <<END
    requirepass "$REDISCLI_AUTH"
    END
  # The services that have {{name}} in "needs" start after it, and get these variables.
  provides:
    REDIS_URL: redis://default:${secret:{{name}}-password}@{{address}}
    {{own_url}}: redis://default:${secret:{{name}}-password}@{{address}}
    SPRING_DATA_REDIS_URL: redis://default:${secret:{{name}}-password}@{{address}}
  health: {ready: {run: redis-cli ping | grep PONG}}
  stop: {grace: 60s}
  rollout: {watch: off}
  {{>backup_redis.yaml}}
