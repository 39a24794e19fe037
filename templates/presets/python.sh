# Sets up an instance's shell for the commands of a Procfile: "python", the programs of the project's packages, and the
# addresses that those programs read from variables of their own.
# shellcheck shell=sh
PATH="$PWD/.flotilla/build/bin:$PATH"
export PYTHONPATH="$PWD/.flotilla:$PWD:$PYTHONPATH"
if [ -n "${PORT:-}" ]; then
    export GUNICORN_CMD_ARGS="--bind ${HOST:=0.0.0.0}:$PORT ${GUNICORN_CMD_ARGS:-}"
    export UVICORN_HOST="$HOST" UVICORN_PORT="$PORT" GRADIO_SERVER_NAME="$HOST" GRADIO_SERVER_PORT="$PORT"
    export STREAMLIT_SERVER_ADDRESS="$HOST" STREAMLIT_SERVER_PORT="$PORT" STREAMLIT_SERVER_HEADLESS=true
    export STREAMLIT_GLOBAL_DEVELOPMENT_MODE=false # the default outside of a directory named site-packages
fi
