# Sets up an instance's shell for the commands of a Procfile: "python", and the programs of the project's packages.
# shellcheck shell=sh
PATH="$PWD/.flotilla/build/bin:$PATH"
if [ -n "${PORT:-}" ]; then
    export GUNICORN_CMD_ARGS="--bind ${HOST:-0.0.0.0}:$PORT ${GUNICORN_CMD_ARGS:-}"
fi
