# Flotilla service file. For all keys, run: flotilla help service-file
name: {{name}}
# Other projects can use only what "offer" lists. For a separate copy: flotilla deploy --env staging
project: {{name}}
isolated: true
{{body}}
{{?route}}# The requests that the gateway sends to the service.
route: {{route}}
{{?route}}# Calls from other services are balanced for each request. For gRPC, write h2.
{{?route}}protocol: http
{{?worker}}listen: none
# Canary steps end as soon as their result is clear. The cluster keeps monitoring after flotilla deploy has returned.
adaptive_rollout: true
{{?route}}# A release fails if its route responds with a 5xx.
{{?route}}verify_route: true

# health: /healthz
{{?stateless}}# scale: 2
