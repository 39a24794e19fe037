helpers: [node.sh, prepare.cjs]
