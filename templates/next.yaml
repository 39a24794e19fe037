run: {{command|yaml}}
# Only the standalone server is uploaded. Instances run in a read-only copy.
dir: {{dir}}.flotilla/build/app
ignore: [.env, '.env.*']
writable: [.next]
private_tmp: true
env:
  NODE_ENV: production
  {{*env}}
