# Short names. ./run and ./test need none of this; they work before make is installed.
SEEDS ?= 1000
MUTANT_SEEDS ?= 5000
MUTANT_STARTS ?= 3
STORIES ?= 200
CONSUL ?= build/consul/bin/consul
PROGRAMS ?=
CHECKOUTS ?=
KILLS ?= 20
ROUNDS ?= 5
TABLES ?= 1000000
GB ?= 10
MINUTES ?= 10
MUTANT_MINUTES ?= 2
ARCH =
BEFORE = HEAD~1
VM =
DESTDIR ?=
PREFIX ?= /usr/local
MESON_BUILD = build/build.ninja

.PHONY: all run test test-shop instruction-baseline bench bench-general bench-raft bench-zookeeper bench-queue bench-queue-memory bench-logs bench-metrics bench-traces bench-fleet bench-containers bench-https nats-stories witness-nats bench-grpc witness-grpc witness-logcli witness-jaeger witness-moving bench-registry bench-consul consul-stories bench-dns witness-dns witness-agent witness-login witness-logql witness-oidc witness-oauth2-proxy bench-auth witness-dubbo bench-failover bench-delay bench-restart bench-restore bench-blocks bench-waiting bench-removals bench-groups bench-scale witness sim sim-sanitized sim-mutants explore \
	guard-property witness-spellings explore-mutants chaos chaos-gateway chaos-zookeeper chaos-registry chaos-queue chaos-logs chaos-fleet chaos-containers chaos-mutants bench-checks deb static check-package check-arm64 install clean format pages pictures bench-console gates check-fresh help

all: $(MESON_BUILD)
	ninja -C build

help:
	@echo 'make            build everything into build/'
	@echo 'make run        ./run: three nodes and a demo'
	@echo 'make test       ./test: the default tier of tests (./test --all runs everything)'
	@echo 'make test-shop  examples/shop is broken in all its ways, also those that take too long for ./test --all'
	@echo 'make gates      layers, subsystems, style, format, lint, pages, limits, purity'
	@echo 'make pages      regenerate the pages of log events, metrics and limits, and the diagram of the layers'
	@echo 'make pictures   take the pictures of the console in docs/pictures anew, over the shop'
	@echo 'make format     rewrite the C files as clang-format 14 does'
	@echo 'make sim        the simulator, SEEDS=1000 of them'
	@echo 'make sim-sanitized   the same with AddressSanitizer and UBSan'
	@echo 'make sim-mutants   bugs put in on purpose must be found by the simulator'
	@echo 'make explore    every order of everything that can happen, within bounds'
	@echo 'make explore-mutants   bugs put in on purpose must be found by the exploration'
	@echo 'make chaos      real nodes are harmed for MINUTES=10, with clock steps and address changes, and the leader is killed KILLS=20 times'
	@echo 'make chaos-gateway   gateways under load while instances flap, nodes die and routes change, for MINUTES=10'
	@echo 'make chaos-registry    2,000 instances of Eureka beat for MINUTES=10 while nodes are parted and killed'
	@echo 'make chaos-zookeeper   kazoo clients lock and count for MINUTES=10 while nodes are killed and paused'
	@echo 'make chaos-queue   clients of NATS publish and consume for MINUTES=10 while nodes are killed and cut off'
	@echo 'make chaos-logs   senders push log lines for MINUTES=10 while nodes are killed and cut off'
	@echo 'make chaos-fleet   releases come and go under load for MINUTES=10 while servers, shims, processes and machines die'
	@echo 'make chaos-containers   PostgreSQL, Redis, Python and Node.js in containers while servers, shims, runc and machines are killed, ROUNDS=5 times'
	@echo 'make chaos-mutants   bugs put in on purpose must be found by chaos in MUTANT_MINUTES=2 each'
	@echo 'make instruction-baseline   accept the current instruction counts, which ./test instructions compares'
	@echo 'make bench      measure the headline figures, and write them into the READMEs and docs/performance.md (8 minutes)'
	@echo 'make bench-general   writes on both I/O backends, the cost of TLS, the gateway, and single modules'
	@echo 'make bench-raft   writes and reads on three nodes, beside ZooKeeper, etcd and libraft (about 15 minutes)'
	@echo 'make bench-zookeeper   the ZooKeeper port beside ZooKeeper: writes, reads, watches, sessions, memory'
	@echo 'make bench-queue   the NATS port beside nats-server: messages, requests, streams on one node and on three'
	@echo 'make bench-queue-memory   what 100,000 subjects, 10,000 consumers, 10,000 connections and a subscriber that never reads cost a node'
	@echo 'make bench-logs   GB=10 of log lines are pushed and searched: CPU, times, disk, memory (about 10 minutes, a fifth of that on the disk)'
	@echo 'make bench-traces   store 10 million spans: CPU time, size on disk, and the time to read a trace (a few minutes)'
	@echo 'make bench-metrics   CPU, disk and query time for 100,000 series, beside Prometheus and VictoriaMetrics'
	@echo 'make bench-fleet   how long deploying, going back and waking take; what 1,000 supervised processes cost (about 3 minutes)'
	@echo 'make bench-containers   CPU time to run a container, and memory to supervise it, beside podman'
	@echo 'make nats-stories   STORIES=200 random stories of each kind are told to nats-server and to three nodes, and their answers compared'
	@echo 'make witness-nats   programs of the Go client of NATS, also while leaders are killed'
	@echo 'make witness-logcli   the command line of Loki asks a node'
	@echo 'make witness-jaeger   compare the Jaeger query API with a real Jaeger that has the same Zipkin spans'
	@echo 'make witness-moving   the steps of docs/migration, beside Consul, ZooKeeper, nats-server, nginx, Caddy and Traefik'
	@echo 'make bench-registry   the Eureka port with 10,000 instances: heartbeats, lists, deltas; how soon all protocols show one'
	@echo 'make bench-grpc  unary gRPC calls per CPU second, beside nginx and HAProxy'
	@echo 'make witness-grpc   grpcurl and @grpc/grpc-js call through the gateway'
	@echo 'make bench-https   time to the first HTTPS response on three nodes, beside Caddy on one'
	@echo 'make bench-dns   DNS answers per CPU second, beside Consul'
	@echo 'make witness-dns   dig beside Consul; dig, glibc and systemd-resolved while the leader is killed'
	@echo 'make witness-agent   the command line of Consul at flotilla consul agent, an import, 200 agents'
	@echo 'make witness-dubbo   providers of Dubbo for Node.js are called, and seen from Consul and Eureka'
	@echo 'make guard-property   no request without credentials reaches a protected resource, in TABLES=1000000 random route tables'
	@echo 'make witness-spellings   Express, Django and Spring MVC judge which spellings of a path reach a protected resource'
	@echo 'make witness-oidc   the gateway verifies tokens of oidc-provider, through an outage and a key rotation'
	@echo 'make witness-oauth2-proxy   a browser logs in with the oauth2-proxy recipe of the authentication guide'
	@echo 'make bench-auth   CPU time of a request with a known token, on a protected and on an open route'
	@echo 'make witness-login witness-logql   the command line of Consul logs in here and at Consul; its auth methods are imported'
	@echo 'make witness-logql CHECKOUTS="../loki ../prometheus"   their scripted evaluations are run against our query engine'
	@echo 'make bench-consul   the API of Consul beside Consul: queries, 10,000 watchers, memory'
	@echo 'make consul-stories   STORIES=200 random stories are told to Consul and to three nodes, and their answers compared'
	@echo 'make bench-failover   time to the next write after a fault of the leader, beside etcd and ZooKeeper'
	@echo 'make bench-delay   writes and failover with 2 ms and 30 ms of network delay between the nodes'
	@echo 'make bench-restart   a node with 256 MB starts after a clean stop and after kill -9'
	@echo 'make bench-restore   256 MB are restored into three running nodes'
	@echo 'make bench-blocks   a stream of GB=10 on three nodes: a replica catches up, kill -9, a purge (needs 3.5 times that on the disk)'
	@echo 'make bench-waiting   what clients that wait for changes, and readers of large lists, cost the others'
	@echo 'make bench-checks   what 10,000 HTTP checks every 10 s cost a node, beside a bare loop'
	@echo 'make bench-removals   what a delete of a million keys, and other large removals, cost a client that writes'
	@echo 'make bench-console   how soon each page of the console is on the screen, beside 10,000 services'
	@echo 'make bench-groups    what 4000 data groups that nobody uses cost each node'
	@echo 'make bench-scale   3, 9 and 32 nodes with 200 agents: idle cost, propagation of changes, recovery (needs root)'
	@echo 'make witness    programs made for Consul and ZooKeeper work here while the leader is killed (docs/reference/compatibility.md); PROGRAMS="npm vault": these only'
	@echo 'make deb        the Debian package of the last commit, into build/deb; ARCH=arm64: for that'
	@echo 'make static     build-static/flotilla: one file that needs no libraries, for other distributions'
	@echo 'make check-package   it is installed on a clean Debian 12, upgraded from that of BEFORE=HEAD~1, and purged; VM=1: in qemu'
	@echo 'make check-arm64   the package for arm64 runs under qemu-user, in a cluster with two nodes of this machine'
	@echo 'make install    the release build into PREFIX=/usr/local'
	@echo 'make check-fresh   ./run and ./test inside a minimal Debian 12'

run:
	./run

test:
	./test

$(MESON_BUILD):
	tools/bootstrap --test
	meson setup build

sim: $(MESON_BUILD)
	ninja -C build sim sim-ap-store sim-logs sim-fleet
	build/sim --seeds $(SEEDS)
	build/sim-ap-store --seeds $(SEEDS)
	build/sim-logs --seeds $(SEEDS)
	build/sim-fleet --seeds $(SEEDS)

sim-sanitized:
	tools/bootstrap --test
	test -f build-dev/build.ninja || meson setup build-dev -Dprofile=dev -Dtests=enabled
	ninja -C build-dev sim sim-ap-store sim-logs sim-fleet
	build-dev/sim --seeds $(SEEDS)
	build-dev/sim-ap-store --seeds $(SEEDS)
	build-dev/sim-logs --seeds $(SEEDS)
	build-dev/sim-fleet --seeds $(SEEDS)

sim-mutants:
	tools/sim-mutants --seeds $(MUTANT_SEEDS) --starts $(MUTANT_STARTS)
	tools/sim-mutants --ap-store --seeds $(MUTANT_SEEDS) --starts $(MUTANT_STARTS)
	tools/sim-mutants --logs --seeds $(MUTANT_SEEDS) --starts $(MUTANT_STARTS)
	tools/sim-mutants --fleet --seeds $(MUTANT_SEEDS) --starts $(MUTANT_STARTS)

explore: $(MESON_BUILD)
	ninja -C build explore
	build/explore

explore-mutants:
	tools/sim-mutants --explore

chaos: $(MESON_BUILD)
	ninja -C build
	python3 tests/chaos/failover.py build/flotilla --kills $(KILLS)
	python3 tests/chaos/chaos.py build/flotilla build/tests --minutes $$(($(MINUTES) - $(MINUTES) / 2)) --nodes 3
	python3 tests/chaos/chaos.py build/flotilla build/tests --minutes $$(($(MINUTES) / 2)) --nodes 5

chaos-gateway: $(MESON_BUILD)
	ninja -C build flotilla
	python3 tests/chaos/gateway.py build/flotilla --minutes $(MINUTES)

chaos-zookeeper: $(MESON_BUILD)
	ninja -C build flotilla
	/usr/bin/python3 tests/chaos/zookeeper.py build/flotilla --minutes $(MINUTES)

chaos-registry: $(MESON_BUILD)
	ninja -C build flotilla tests/chaos/judge tests/chaos/fabric
	python3 tests/chaos/registry.py build/flotilla build/tests --minutes $$(($(MINUTES) - $(MINUTES) / 2)) --nodes 3
	python3 tests/chaos/registry.py build/flotilla build/tests --minutes $$(($(MINUTES) / 2)) --nodes 5

chaos-queue: $(MESON_BUILD)
	ninja -C build flotilla tests/chaos/queue_c
	python3 tests/chaos/queue_chaos.py build/flotilla build/tests/chaos/queue_c --minutes $(MINUTES)

chaos-logs: $(MESON_BUILD)
	ninja -C build flotilla
	python3 tests/chaos/logs_chaos.py build/flotilla --minutes $(MINUTES)

chaos-fleet: $(MESON_BUILD)
	ninja -C build flotilla
	python3 tests/chaos/fleet_chaos.py build/flotilla --minutes $(MINUTES)

chaos-containers: $(MESON_BUILD)
	ninja -C build flotilla
	ROUNDS=$(ROUNDS) python3 tests/chaos/container_chaos.py build/flotilla

chaos-mutants:
	tools/sim-mutants --chaos --minutes $(MUTANT_MINUTES)

instruction-baseline: $(MESON_BUILD)
	tools/bootstrap --test
	ninja -C build flotilla tests/instructions/lockstep.so
	tests/instructions/instructions_test.py build/flotilla build/tests/instructions/lockstep.so --update

# Meson looks again for the libraries of the load generators, which tools/bootstrap may just have installed.
bench: $(MESON_BUILD)
	tools/bootstrap --bench --test
	meson setup --reconfigure build >build/reconfigure.log
	ninja -C build flotilla tests/chaos/fabric $$(ninja -C build -t targets all | sed -n 's|^\(bench/.*\): c_LINKER.*|\1|p')
	bench/report

bench-general: $(MESON_BUILD)
	tools/bootstrap --bench
	ninja -C build
	bench/run

bench-raft: $(MESON_BUILD)
	tools/bootstrap --bench
	meson setup --reconfigure build >build/reconfigure.log
	ninja -C build
	bench/raft

bench-registry: $(MESON_BUILD)
	tools/bootstrap --bench
	ninja -C build flotilla
	bench/registry
	python3 bench/catalog.py

bench-dns: $(MESON_BUILD) $(CONSUL)
	ninja -C build flotilla bench/dns_load
	bench/dns --consul $(CONSUL)

# systemd-resolved is only unpacked: installed it would become this machine's resolver.
witness-dns: $(MESON_BUILD) $(CONSUL)
	tools/bootstrap --witness
	ninja -C build flotilla
	mkdir -p build/resolved && cd build/resolved && apt-get download systemd-resolved libsystemd-shared && for one in *.deb; do dpkg -x $$one .; done
	CONSUL=$(CONSUL) RESOLVED=build/resolved python3 tests/witness/dns_witness.py build/flotilla

witness-agent: $(MESON_BUILD) $(CONSUL)
	ninja -C build flotilla
	CONSUL=$(CONSUL) python3 tests/witness/agent_witness.py build/flotilla
	python3 tests/witness/agent_machines.py build/flotilla
	CONSUL=$(CONSUL) python3 tests/wire/consul/agent_settings_test.py build/flotilla
	CONSUL=$(CONSUL) python3 tests/wire/consul/agent_store_test.py build/flotilla
	CONSUL=$(CONSUL) python3 tests/wire/consul/import_consul_test.py build/flotilla

test-shop: $(MESON_BUILD)
	ninja -C build flotilla
	tests/wire/app/shop_test.py build/flotilla --all

bench-grpc: $(MESON_BUILD)
	tools/bootstrap --test --bench
	ninja -C build flotilla
	bench/grpc build/flotilla

witness-grpc: $(MESON_BUILD)
	ninja -C build flotilla
	micromamba create -y -q -p build/grpcurl -c conda-forge grpcurl
	npm install --no-audit --no-fund --ignore-scripts --prefix build/grpc-js @grpc/grpc-js@1.14
	tests/witness/grpc_witness.py build/flotilla build/grpcurl/bin/grpcurl build/grpc-js/node_modules

witness-jaeger: $(MESON_BUILD)
	ninja -C build flotilla
	micromamba create -y -q -p build/jaeger -c conda-forge jaeger-all-in-one
	python3 tests/witness/jaeger_witness.py build/flotilla build/jaeger/bin/jaeger-all-in-one

build/logcli/bin/logcli:
	micromamba create -y -q -p build/logcli -c conda-forge loki-logcli

witness-logcli: $(MESON_BUILD) build/logcli/bin/logcli
	ninja -C build flotilla
	python3 tests/witness/logcli_witness.py build/flotilla build/logcli/bin/logcli

build/traefik/bin/traefik:
	micromamba create -y -q -p build/traefik -c conda-forge traefik

witness-moving: $(MESON_BUILD) $(CONSUL) build/logcli/bin/logcli build/traefik/bin/traefik
	tools/bootstrap --test --witness
	ninja -C build flotilla
	PATH="$(abspath $(dir $(CONSUL))):$(CURDIR)/build/logcli/bin:$(CURDIR)/build/traefik/bin:$$PATH" python3 tests/witness/moving_witness.py build/flotilla

# Its registry compiles ZooKeeper's C client, against the headers of the installed Node.js.
witness-dubbo: $(MESON_BUILD)
	ninja -C build flotilla
	npm_config_nodedir=/usr npm install --no-audit --no-fund --prefix build/dubbo \
	    apache-dubbo-registry@0.0.2 apache-dubbo-service@0.0.1 apache-dubbo-consumer@4.0.0
	NODE_PATH=build/dubbo/node_modules python3 tests/witness/dubbo_witness.py build/flotilla

guard-property: $(MESON_BUILD)
	ninja -C build tests/unit/test_lib_guard_property
	FLOTILLA_TEST_TABLES=$(TABLES) build/tests/unit/test_lib_guard_property

witness-spellings: $(MESON_BUILD)
	tools/bootstrap --test --witness
	ninja -C build flotilla
	python3 tests/witness/spellings_witness.py build/flotilla build/spellings

witness-oidc: $(MESON_BUILD)
	ninja -C build flotilla
	npm install --no-audit --no-fund --ignore-scripts --prefix build/oidc oidc-provider@8.8.1
	NODE_PATH=build/oidc/node_modules python3 tests/witness/oidc_witness.py build/flotilla

witness-oauth2-proxy: $(MESON_BUILD)
	ninja -C build flotilla
	micromamba create -y -q -p build/oauth2-proxy -c conda-forge oauth2-proxy=7.15.1
	npm install --no-audit --no-fund --ignore-scripts --prefix build/oidc oidc-provider@8.8.1
	NODE_PATH=build/oidc/node_modules python3 tests/witness/oauth2_proxy_witness.py build/flotilla build/oauth2-proxy/bin/oauth2-proxy

bench-auth: $(MESON_BUILD)
	tools/bootstrap --bench
	ninja -C build flotilla
	bench/auth build/flotilla

witness-login: $(MESON_BUILD) $(CONSUL)
	ninja -C build flotilla
	CONSUL=$(CONSUL) python3 tests/witness/login_witness.py build/flotilla

witness-logql: $(MESON_BUILD)
	ninja -C build tests/witness/logql_engine
	python3 tests/witness/logql_witness.py build/tests/witness/logql_engine $(CHECKOUTS)

bench-zookeeper: $(MESON_BUILD)
	tools/bootstrap --bench
	meson setup --reconfigure build >build/reconfigure.log
	ninja -C build
	bench/zookeeper

bench-queue: $(MESON_BUILD)
	ninja -C build flotilla bench/queue_load
	bench/queue

bench-queue-memory: $(MESON_BUILD)
	ninja -C build flotilla
	python3 bench/queue_memory.py build/flotilla

bench-logs: $(MESON_BUILD)
	ninja -C build flotilla bench/logs_load bench/part_seal
	bench/logs --gb $(GB)

bench-traces: $(MESON_BUILD)
	ninja -C build flotilla
	bench/traces

bench-metrics: $(MESON_BUILD)
	tools/bootstrap --test --bench
	ninja -C build flotilla
	bench/metrics

bench-fleet: $(MESON_BUILD)
	ninja -C build flotilla bench/fleet_service
	bench/fleet

bench-https: $(MESON_BUILD)
	tools/bootstrap --bench --test
	ninja -C build flotilla
	bench/https build/flotilla

bench-containers: $(MESON_BUILD)
	tools/bootstrap --bench
	ninja -C build flotilla
	bench/containers build/flotilla

nats-stories: $(MESON_BUILD)
	ninja -C build flotilla
	python3 tests/wire/queue/nats_diff.py build/flotilla --stories $(STORIES) --seed $$(date +%s)

witness-nats: $(MESON_BUILD)
	tools/bootstrap --witness
	ninja -C build flotilla
	python3 tests/wire/queue/nats_clients_test.py build/flotilla go build/tests/wire

# Debian has no Consul: conda-forge's is taken, unless CONSUL names another.
build/consul/bin/consul:
	if command -v micromamba >/dev/null; then micromamba create -y -q -p build/consul -c conda-forge consul=1.7.3; fi

consul-stories: $(MESON_BUILD) $(CONSUL)
	ninja -C build flotilla
	python3 tests/wire/consul/consul_diff.py build/flotilla $(CONSUL) --stories $(STORIES)
	python3 tests/wire/consul/consul_files_diff.py build/flotilla $(CONSUL)

bench-consul: $(MESON_BUILD) $(CONSUL)
	tools/bootstrap --bench
	ninja -C build flotilla bench/watchers bench/responder
	bench/consul build --consul $(CONSUL)

bench-failover: $(MESON_BUILD)
	tools/bootstrap --bench --test
	ninja -C build
	bench/failover

bench-delay: $(MESON_BUILD)
	tools/bootstrap --bench --test
	ninja -C build
	bench/delay
	bench/failover --delay 2 --kinds SIGKILL --faults 30 --peer-faults 3
	bench/failover --delay 30 --kinds SIGKILL --faults 30 --peer-faults 3

bench-restart: $(MESON_BUILD)
	ninja -C build flotilla
	python3 bench/restart.py build/flotilla

bench-restore: $(MESON_BUILD)
	ninja -C build flotilla
	python3 bench/restore.py build/flotilla

bench-blocks: $(MESON_BUILD)
	ninja -C build flotilla bench/queue_load
	python3 bench/blocks.py build --gb $(GB)

bench-waiting: $(MESON_BUILD)
	ninja -C build flotilla bench/load
	python3 bench/waiting.py build

bench-checks: $(MESON_BUILD)
	ninja -C build flotilla bench/check_floor
	python3 bench/checks.py build

bench-removals: $(MESON_BUILD)
	ninja -C build flotilla bench/load
	python3 bench/removals.py build

bench-console: $(MESON_BUILD)
	ninja -C build flotilla
	bench/console build/flotilla --services 10000

bench-scale: $(MESON_BUILD)
	ninja -C build flotilla bench/fleet_service
	bench/scale

bench-groups: $(MESON_BUILD)
	ninja -C build flotilla
	python3 bench/idle_groups.py build/flotilla

# Debian has neither Traefik nor Spark nor Flink, and its Prometheus knows no Consul; without micromamba they are left out.
witness: $(MESON_BUILD)
	tools/bootstrap --witness
	ninja -C build flotilla
	if ! ls build/witness/conda-meta/apache-flink-*.json >/dev/null 2>&1 && command -v micromamba >/dev/null; then \
	    micromamba create -y -q -p build/witness -c conda-forge python=3.11 traefik pyspark apache-flink; fi
	if [ ! -x build/witness/bin/prometheus ] && command -v micromamba >/dev/null; then \
	    micromamba install -y -q -p build/witness -c conda-forge prometheus; fi
	if [ ! -x build/witness/bin/vault ] && command -v micromamba >/dev/null; then \
	    micromamba install -y -q -p build/witness -c conda-forge consul=1.7.3 terraform vault; fi
	python3 tests/witness/witness.py build/flotilla build/witness $(PROGRAMS)

deb:
	tools/deb $(ARCH)

static:
	tools/bootstrap --static
	test -f build-static/build.ninja || meson setup build-static -Dprefer_static=true -Dtests=disabled
	ninja -C build-static flotilla

check-package:
	tests/package/check $(if $(VM),--vm) "$$(tools/deb '' $(BEFORE))" "$$(tools/deb)"

check-arm64: $(MESON_BUILD)
	ninja -C build flotilla
	python3 tests/package/foreign.py "$$(tools/deb arm64)" "$${DEB_DIR:-build/deb}/root-arm64" build/flotilla

install: $(MESON_BUILD)
	meson configure build -Dprefix=$(PREFIX)
	ninja -C build flotilla man1 flotilla.bash _flotilla flotilla.fish
	DESTDIR=$(DESTDIR) meson install -C build --no-rebuild

gates: $(MESON_BUILD)
	meson test -C build --suite gate --print-errorlogs

format:
	python3 tools/check_format.py --fix

pages:
	python3 tools/check_pages.py --write
	python3 tools/check_limits.py --write
	python3 tools/check_layers.py --write

pictures: $(MESON_BUILD)
	tools/bootstrap --test --pictures
	ninja -C build flotilla
	/usr/bin/python3 tools/pictures.py build/flotilla docs/pictures

check-fresh:
	tools/check-fresh

clean:
	rm -rf build-dev build-tsan build-clang build-fuzz build-static
	if [ -d build ]; then tools/check-fresh --remove; rm -rf build; fi
