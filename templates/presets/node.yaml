helpers: [prepare.cjs, env.sh, gateway.cjs, sveltekit.cjs]
dir: '{{dir}}'
gitignore: 'true'
include: [.flotilla]
ignore: [.env, '.env.*', .npmrc, node_modules/.cache, .next/cache]
env:
  NODE_ENV: production
