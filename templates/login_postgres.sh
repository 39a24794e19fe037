export PGUSER="${POSTGRES_USER:-$(cat "${POSTGRES_USER_FILE:-}" 2>/dev/null || echo postgres)}"
export PGPASSWORD="${POSTGRES_PASSWORD:-$(cat "${POSTGRES_PASSWORD_FILE:-/dev/null}")}"
