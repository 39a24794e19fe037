# Sets up an instance's shell: the release's own Node.js, the commands of its packages and workspace, and gateway.cjs.
PATH="$PWD/.flotilla/build/node-$(uname -m):$PWD/node_modules/.bin:$PWD/../node_modules/.bin:$PWD/../../node_modules/.bin:$PATH"
export NODE_OPTIONS="--require \"$PWD/.flotilla/gateway.cjs\" ${NODE_OPTIONS:-}"
if [ -d "$PWD/.flotilla/build/node-$(uname -m)/lib" ] && ! node --version >/dev/null 2>&1; then
    LD_LIBRARY_PATH="${LD_LIBRARY_PATH:+$LD_LIBRARY_PATH:}$PWD/.flotilla/build/node-$(uname -m)/lib"
    export LD_LIBRARY_PATH
fi
if ! command -v node >/dev/null; then
    echo "Node.js is not installed on this node. Install the package nodejs." >&2
    exit 1
fi
