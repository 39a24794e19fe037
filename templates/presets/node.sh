# shellcheck shell=sh
# Puts the version of Node.js that the project in $NODE_DIR names on the PATH of a build command.
node_bin=$(node .flotilla/prepare.cjs --find-node "${NODE_DIR:-.}") && PATH="${node_bin:+$node_bin:}$PATH"
