helpers: [prepare.sh, java.sh, first-start.sh, logback-console.xml]
dir: '{{prefix}}.flotilla/build'
gitignore: 'false'
env:
  # Trust the gateway's forwarding headers.
  SERVER_FORWARDHEADERSSTRATEGY: native
  SERVER_TOMCAT_REMOTEIP_INTERNALPROXIES: .*
  SERVER_TOMCAT_REMOTEIP_REMOTEIPHEADER: X-Real-IP
