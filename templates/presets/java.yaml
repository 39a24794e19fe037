helpers: [prepare.sh, java.sh]
