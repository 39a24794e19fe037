# Reads from the API of this machine's node. tools/embed.py puts this file before machine.sh and before firewall.sh.
# shellcheck shell=sh

config=/etc/flotilla/flotilla.yaml

api_address() {
    address=$(sed -n "s/^ *http *: *['\"]\{0,1\}\([^ '\"]*\).*/\1/p" $config 2>/dev/null |
        sed 's/^\(0\.0\.0\.0\|\[::\]\|\):/127.0.0.1:/')
    echo "${address:-127.0.0.1:8500}"
}

# api_get TARGET [TOKEN]. In an ssh session, bash -c without --norc runs ~/.bashrc, which may print text.
api_get() {
    address=$(api_address | tr -d '[]')
    # shellcheck disable=SC2016  # for bash
    TOKEN=${2:-} timeout 10 bash --norc -c 'exec 3<>"/dev/tcp/$0/$1" &&
        printf "GET %s HTTP/1.0\r\nX-Consul-Token: %s\r\n\r\n" "$2" "$TOKEN" >&3 && cat <&3' \
        "${address%:*}" "${address##*:}" "$1" 2>/dev/null
}

node_status() { api_get /v1/flotilla/status | sed '1,/^\r$/d'; }
