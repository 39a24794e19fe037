helpers: [prepare.cjs, env.sh, gateway.cjs]
run: . .flotilla/env.sh && HOSTNAME=$HOST node server.js
dir: '{{prefix}}.flotilla/build/app'
gitignore: 'false'
ignore: [.env, '.env.*']
writable: [.next]
env:
  NODE_ENV: production
