helpers: [sqlite.sh]
