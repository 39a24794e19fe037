#!/bin/sh
# Starts HAProxy, which forwards connections to the primary among the members of $GROUP.
set -eu
cat >/tmp/haproxy.cfg <<END
global
  maxconn 1000
defaults
  timeout connect 2s
  timeout check 3s
  timeout client 24d
  timeout server 24d
  option tcpka
listen primary
  bind :5432
  option httpchk
  http-check connect default linger
  http-check send meth GET uri /primary
  # The status says that the member holds the leader lock, and the role that its promotion has finished.
  http-check expect status 200
  http-check expect rstring '"role": "(master|primary)"'
  default-server check port 8008 inter 500ms fastinter 100ms fall 3 rise 1 on-marked-down shutdown-sessions
  server a $GROUP-a:5432
  server b $GROUP-b:5432
  server c $GROUP-c:5432
frontend readiness
  mode http
  bind 127.0.0.1:8008
  monitor-uri /ready
  monitor fail unless { nbsrv(primary) eq 1 }
END
exec haproxy -db -f /tmp/haproxy.cfg
