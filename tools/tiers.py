"""The table of the long checks, by tier, and of the benchmarks. `make help` prints it.

Scripts run in `sh -e` at the top of the repository, and read their options from the environment, as in `make check NAME=spring STEPS=release`.
"""

import dataclasses
from collections.abc import Sequence

ROTATION_MINUTES = 4
CHECK_NPM = "python3 -B tests/lib/npm_clients.py"  # fails without npm, or if Node.js is too old


@dataclasses.dataclass(frozen=True)
class Requirement:
    name: str
    command: str  # installs what is missing, or fails
    is_platform: bool = False  # on another platform, a tier leaves the check out


@dataclasses.dataclass(frozen=True)
class Entry:
    name: str
    minutes: float  # approximate, on two cores, without the build
    summary: str
    script: Sequence[str]
    requires: Sequence[Requirement] = ()
    targets: str = "flotilla"  # that ninja builds first, in build/
    rotates: bool = False  # .ci/run may choose it, so it must be deterministic and need only root and the packages of the tests


def packages(group: str) -> Requirement:
    return Requirement(f"{group} packages", f"tools/bootstrap --{group}")


def conda(folder: str, program: str, specs: str) -> Requirement:
    return Requirement("micromamba", f"test -x build/{folder}/bin/{program} || micromamba create -y -q -p build/{folder} -c conda-forge {specs}")


def npm(folder: str, specs: str) -> Requirement:
    return Requirement("npm", f"{CHECK_NPM}; npm install --no-audit --no-fund --ignore-scripts --prefix build/{folder} {specs}")


def peers(names: str) -> Requirement:
    return Requirement("bench/peers", f"tools/bootstrap --bench; bench/peers {names}")


def checkout(variable: str, default: str) -> Requirement:
    return Requirement(f"{variable}={default}", f'ls -d ${{{variable}:={default}}}')


def python(path: str, arguments: str = "") -> str:
    return f"python3 -B {path} build/flotilla {arguments}".rstrip()


ROOT = Requirement("root", 'test "$(id -u)" = 0 || { echo "This needs root." >&2; exit 1; }')
DEBIAN = Requirement("Debian", "grep -qx ID=debian /etc/os-release", is_platform=True)
AMD64 = Requirement("amd64", 'test "$(uname -m)" = x86_64', is_platform=True)
BENCH, HA, MAVEN, WITNESS = packages("bench"), packages("ha"), packages("maven"), packages("witness")
NPM, MICROMAMBA = Requirement("npm", CHECK_NPM), Requirement("micromamba", "micromamba --version")
CONSUL = Requirement("micromamba", 'export CONSUL="${CONSUL:-build/consul/bin/consul}"; '
                     'test -x "$CONSUL" || micromamba create -y -q -p build/consul -c conda-forge consul=1.7.3')
LOGCLI = conda("logcli", "logcli", "loki-logcli")
RCLONE = conda("rclone", "rclone", "rclone")
OIDC = npm("oidc", "oidc-provider@9.17.0")
NATS_CLI = Requirement("Go", "for program in natscli/nats@v0.5.0 nats-server/v2@v2.15.0; do "
                       'GOBIN="$PWD/build/natscli" go install "github.com/nats-io/$program"; done')
# The versions are those of tests/lib/database_site.py, and the defaults of `flotilla add`.
OFFICIAL_IMAGES = Requirement("Docker Hub", "export FLOTILLA_OFFICIAL_IMAGES=1; "
                              "python3 -B tests/lib/hub_images.py postgres:15 redis:7.0 postgres:17 redis:7.4 mariadb:11.4")

MINUTES, HALF_OF_MINUTES = "--minutes ${MINUTES:-10}", "--minutes $(((${MINUTES:-10} + 1) / 2))"
PACKAGE = '"$(tools/deb)"'
# That release's package does not build with GCC 16, so it gets the distribution's compiler.
RELEASED_PACKAGE = "\"$(CC='ccache /usr/bin/cc' tools/deb '' 19f96ad9)\""
SIMULATORS = "sim sim-ap-store sim-logs sim-fleet"
BACKUP = "tests/wire/backup"
BACKUP_DRILL = 'PATH="$PWD/build/rclone/bin:$PATH" ' + python("tests/chaos/backup_drill.py")


def simulate(folder: str) -> list[str]:
    return [f"ninja -C {folder} {SIMULATORS} tests/unit/test_lib_project_simulation",
            f"for simulator in {SIMULATORS}; do {folder}/$simulator --seeds ${{SEEDS:-1000}}; done",
            f"FLOTILLA_TEST_RUNS=${{SEEDS:-1000}} {folder}/tests/unit/test_lib_project_simulation"]


SUITES = [
    Entry("all", 200, "Run every test of ./test with every sanitizer", ["./test --all"], [ROOT, DEBIAN, NPM, MICROMAMBA], ""),
    Entry("released", 25, "Build every released version, and run the tests that need one",
          ["PYTHONPATH=tests/lib python3 -B -c 'import released; [released.build_once(version) for version in released.COMMITS]'",
           "meson test -C build --suite released --print-errorlogs"], [ROOT]),
    Entry("package-wire", 40, "Run the wire tests against the optimized binary in the last commit's package",
          ["mkdir -p build-package", f"dpkg-deb --fsys-tarfile {PACKAGE} | tar -xmf - -C build-package ./usr/bin/flotilla",
           "meson setup $(test ! -f build-package/build.ninja || echo --reconfigure) build-package -Dtests=enabled "
           '-Dprogram="$PWD/build-package/usr/bin/flotilla" >build-package/setup.log', "./test --package"], [ROOT, DEBIAN, NPM, MICROMAMBA], ""),
]
SIMULATION = [
    Entry("sim", 2, "Run the simulators with SEEDS=1000 seeds", simulate("build")),
    Entry("sim-sanitized", 10, "Run the simulators with AddressSanitizer and UBSan",
          ["test -f build-dev/build.ninja || meson setup build-dev -Dprofile=dev -Dtests=enabled", *simulate("build-dev")], targets=""),
    Entry("sim-mutants", 60, "Check that the simulators find planted bugs",
          [f"tools/sim-mutants {simulator} --seeds ${{MUTANT_SEEDS:-5000}} --starts ${{MUTANT_STARTS:-3}}"
           for simulator in ("", "--ap-store", "--logs", "--fleet")], targets=""),
    Entry("explore", 40, "Explore every order of Raft events, within bounds", ["build/explore"], targets="explore"),
    Entry("explore-mutants", 20, "Check that the exploration finds planted bugs", ["tools/sim-mutants --explore"], targets=""),
    Entry("guard-property", 5, "Check that protected routes require credentials, in TABLES=1000000 random route tables",
          ["FLOTILLA_TEST_TABLES=${TABLES:-1000000} build/tests/unit/test_lib_guard_property"], targets="tests/unit/test_lib_guard_property"),
    Entry("fuzz", 75, 'Run each fuzz target for MINUTES=2; TARGETS="http1 wal" selects some',
          ["test -f build-fuzz/build.ninja || CC=clang meson setup build-fuzz -Dprofile=fuzz -Dtests=enabled",
           "export FLOTILLA_FUZZ_MINUTES=${MINUTES:-2} FLOTILLA_TEST_SEED=${FLOTILLA_TEST_SEED:-$(date +%s)}",
           "meson test -C build-fuzz --suite fuzz-smoke --timeout-multiplier 0 --print-errorlogs ${TARGETS:+$(printf 'fuzz_%s ' $TARGETS)}"],
          targets=""),
]
CHAOS = [
    Entry("cluster-faults", 12, "Kill the leader KILLS=20 times, then inject faults, clock steps and address changes for MINUTES=10",
          [python("tests/chaos/failover.py", "--kills ${KILLS:-20}"),
           *(python("tests/chaos/chaos.py", f"build/tests {HALF_OF_MINUTES} --nodes {nodes}") for nodes in (3, 5))], [ROOT], "all"),
    Entry("gateway-faults", 10, "Load the gateways while instances flap, nodes die and routes change", [python("tests/chaos/gateway.py", MINUTES)]),
    Entry("registry-faults", 11, "Renew 2,000 Eureka instances while nodes are partitioned and killed",
          [python("tests/chaos/registry.py", f"build/tests {HALF_OF_MINUTES} --nodes {nodes}") for nodes in (3, 5)],
          [ROOT], "flotilla tests/chaos/judge tests/chaos/fabric"),
    Entry("zookeeper-faults", 10, "Lock and count with kazoo clients while nodes are killed and paused",
          ["/usr/bin/" + python("tests/chaos/zookeeper.py", MINUTES)]),
    Entry("queue-faults", 10, "Publish and consume with NATS clients while nodes are killed and partitioned",
          [python("tests/chaos/queue_chaos.py", f"build/tests/chaos/queue_c {MINUTES}")], [ROOT], "flotilla tests/chaos/queue_c"),
    Entry("logs-faults", 10, "Push logs while nodes are killed and partitioned", [python("tests/chaos/logs_chaos.py", MINUTES)], [ROOT]),
    Entry("fleet-faults", 10, "Deploy under load while servers, shims, processes and machines die",
          [python("tests/chaos/fleet_chaos.py", MINUTES)], [ROOT]),
    Entry("container-faults", 6, "Kill servers, shims, runc and machines under real containers, ROUNDS=5 times",
          ["ROUNDS=${ROUNDS:-5} " + python("tests/chaos/container_chaos.py")], [ROOT]),
    Entry("problems", 30, "Check that each fault of the chaos tests and the shop is listed as a problem, and clears",
          [python("tests/chaos/problems.py", f"build/tests {part}") for part in ("nodes", "services", "data", "containers", "shop")],
          [ROOT], "flotilla tests/chaos/fabric tests/lib/faultfs.so tests/lib/wall_clock.so"),
    Entry("healthy", 60, "Check that load with releases and scaling lists no problem, for MINUTES=60",
          [python("tests/chaos/problems.py", "build/tests healthy --minutes ${MINUTES:-60}")], [ROOT]),
    Entry("shop", 10, "Run every failure scenario of examples/shop", [python("tests/wire/app/shop_test.py", "--all")], [ROOT, DEBIAN, NPM]),
    Entry("chaos-mutants", 30, "Check that the chaos tests find planted bugs, in MUTANT_MINUTES=2 each",
          ["tools/sim-mutants --chaos --minutes ${MUTANT_MINUTES:-2}"], [ROOT], ""),
]
SOAK = [
    Entry(name, 35, f"Run the soak test for MINUTES=30 {summary}", [f"make soak MINUTES=${{MINUTES:-30}} {options}"], requires, "")
    for name, summary, options, requires in (
        ("soak-plain", "with SEED=1", "", [ROOT]),
        ("soak-ha", "with a replicated database", "HA=1", [ROOT, HA]),
        ("soak-upgrade", "after an upgrade from the latest release", "SEED=$((4 * ${SEED:-1}))", [ROOT]),
        ("soak-sanitized", "with AddressSanitizer and UBSan", "ASAN=1", [ROOT]))
]
RECOVERY = [
    Entry("mariadb", 2, "Dump, load and restore MariaDB",
          [python(f"{BACKUP}/databases_test.py", "mariadb_loads_users_and_databases_and_keeps_its_password"),
           python(f"{BACKUP}/recipes_test.py", "mariadb_takes_any_password_and_loads_dumps")], [ROOT], rotates=True),
    Entry("redis", 1.5, "Dump, load and restore Redis",
          [python(f"{BACKUP}/databases_test.py", "redis_keeps_acknowledged_writes_and_a_loaded_dump_when_it_is_killed"),
           python(f"{BACKUP}/recipes_test.py", "redis_takes_any_password_and_is_restored")], [ROOT], rotates=True),
    Entry("postgres-upgrade", 2, "Interrupt the move of PostgreSQL to another major version", [python(f"{BACKUP}/postgres_upgrade_test.py")],
          [ROOT], rotates=True),
    Entry("databases", 20, "Run every case of the database recipes and of restores to a point in time",
          [python(f"{BACKUP}/{name}_test.py") for name in ("databases", "recipes", "point_in_time")], [ROOT], "flotilla tests/lib/wall_clock.so"),
    Entry("backups", 25, "Back up and restore databases on three machines, with lost machines, partitions and full disks",
          [BACKUP_DRILL, python("tests/chaos/lost_database.py"),
           *(python(f"{BACKUP}/{name}_drill.py") for name in ("restore_partition", "verify", "upgrade", "space", "project_token"))],
          [ROOT, RCLONE], "flotilla tests/lib/wall_clock.so"),
    Entry("backup-history", 2.5, "Check that no change hides or deletes the last good backup", [python(f"{BACKUP}/history_drill.py")],
          [ROOT], rotates=True),
    Entry("stream-restore", 1, "Restore a stream through an upload that stalls", [python("tests/wire/queue/slow_restore_drill.py")], rotates=True),
    Entry("postgres-ha", 30, "Fail over, replace and restore a replicated PostgreSQL; STEPS=partition selects steps",
          [python("tests/chaos/postgres_ha.py", "$STEPS"), 'test -z "$STEPS" || exit 0',
           python("tests/chaos/postgres_ha.py", "modernize quorum_loss password"), python("tests/chaos/postgres_ha_archive.py")], [ROOT, HA]),
    Entry("shop-restore", 10, "Destroy the shop's three machines, and restore it on three new ones",
          [python("tests/chaos/shop_restore.py")], [ROOT, MICROMAMBA]),
]
INSTALLATION = [
    Entry("fresh", 30, "Run ./install, ./run and ./test in a minimal Debian; DEBIAN=13 selects the release", ["tools/check-fresh"], [DEBIAN], ""),
    Entry("tutorial", 40, "Run the README's five commands on fresh machines; STORY=readme selects stories",
          ["PREFIX=build/installed ./install", f"tests/package/tutorial.py build/installed {RELEASED_PACKAGE} $STORY"], [ROOT, DEBIAN, AMD64, MAVEN], ""),
    Entry("team", 15, "Take fresh servers to a team's project with only git, ssh and a browser; PICTURES=FOLDER keeps screenshots",
          ["tools/build --static", python("tests/package/team.py")], [ROOT, DEBIAN, AMD64, NPM, packages("machines"), packages("static")]),
    Entry("guides", 10, "Run the commands of docs/tutorial in order on empty machines", [python("tests/chaos/guides.py")], [ROOT]),
    Entry("cluster-up", 30, "Run cluster up and cluster upgrade with packages; STORY=fresh selects stories",
          [f"tests/package/cluster_up.py {PACKAGE} {RELEASED_PACKAGE} $STORY"], [ROOT, DEBIAN, AMD64], ""),
    Entry("package", 30, "Install, upgrade (from BEFORE=HEAD~1) and purge the package; DEBIAN=13, VM=1 for qemu",
          [f"tests/package/check ${{VM:+--vm}} \"$(tools/deb '' \"${{BEFORE:-HEAD~1}}\")\" {PACKAGE}"], [ROOT, DEBIAN, AMD64], ""),
    Entry("tunnel", 15, "Test the tunnel with the WireGuard of Debian's kernel, in qemu",
          [f"tests/package/check --tunnel {PACKAGE}"], [ROOT, DEBIAN, AMD64], ""),
    Entry("arm64", 20, "Run the arm64 package under qemu-user, in a cluster with two native nodes",
          ['python3 -B tests/package/foreign.py "$(tools/deb arm64)" "${DEB_DIR:-build/deb}/root-arm64" build/flotilla'], [ROOT, DEBIAN, AMD64]),
    Entry("firewalls", 10, "Run containers beside firewalls that start later, and with ufw, firewalld, crun and needrestart",
          [python("tests/wire/fleet/router_test.py", "containers_work_beside_firewalls_that_start_later"),
           python("tests/package/rented_servers.py")], [ROOT]),
]
APPLICATIONS = [
    Entry("spring", 15, "Operate examples/spring on three machines under calls; STEPS=release selects steps",
          ["mvn --batch-mode --quiet --file examples/spring package", python("tests/chaos/spring_estate.py", "$STEPS")], [ROOT, MAVEN]),
    Entry("environments", 15, "Run a Spring and a Django project as staging and production on three machines",
          ["mvn --batch-mode --quiet --file examples/spring --projects storefront,orders package", python("tests/chaos/environments.py")],
          [ROOT, MAVEN]),
    Entry("frameworks", 40, "Generate, init and deploy a new project of each framework; STEPS=django selects some",
          ['PATH="$PATH:$PWD/build/gradle/bin" ' + python("tests/witness/frameworks_witness.py", "$STEPS")],
          [ROOT, WITNESS, NPM, conda("gradle", "gradle", "gradle")]),
    Entry("push-languages", 20, "Deploy five kinds of projects by git push to three machines, also with one off",
          [python("tests/chaos/push_languages.py", "build/wheels")], [ROOT, WITNESS, NPM]),
    Entry("compose", 25, "Import and operate three Compose projects on three machines; STEPS=crash selects steps",
          [python("tests/chaos/compose_projects.py", "$STEPS")], [ROOT, DEBIAN, MAVEN, MICROMAMBA, packages("fresh")]),
    Entry("official-images", 35, "Run the Compose projects, and restore databases, with the official images instead of stand-ins",
          [python("tests/chaos/compose_projects.py"), BACKUP_DRILL,
           python(f"{BACKUP}/recipes_test.py", "postgres_logins_act_as_the_application_and_survive_a_crash redis_takes_any_password_and_is_restored"),
           python(f"{BACKUP}/point_in_time_test.py", "a_dropped_table_comes_back_with_its_last_row")],
          [ROOT, DEBIAN, MAVEN, MICROMAMBA, packages("fresh"), RCLONE, OFFICIAL_IMAGES]),
]
CLIENTS = [
    Entry("programs", 30, 'Run Consul and ZooKeeper applications during failovers; PROGRAMS="npm vault" selects some',
          [python("tests/witness/witness.py", "build/witness $PROGRAMS")],
          [DEBIAN, AMD64, WITNESS, NPM,
           conda("witness", "java", "python=3.11 openjdk=17 traefik pyspark apache-flink prometheus consul=1.7.3 terraform vault")]),
    Entry("migration", 10, "Follow docs/migration with Consul, ZooKeeper, nats-server, nginx, Caddy and Traefik",
          ['PATH="$(realpath "$(dirname "$CONSUL")"):$PWD/build/logcli/bin:$PWD/build/traefik/bin:$PATH" '
           + python("tests/witness/moving_witness.py")], [ROOT, DEBIAN, AMD64, WITNESS, CONSUL, LOGCLI, conda("traefik", "traefik", "traefik")]),
    Entry("consul-stories", 10, "Compare responses with Consul's in STORIES=200 random scenarios",
          [python("tests/wire/consul/consul_diff.py", "$CONSUL --stories ${STORIES:-200}"), python("tests/wire/consul/consul_files_diff.py", "$CONSUL")],
          [AMD64, CONSUL]),
    Entry("consul-agent", 10, "Test flotilla consul agent with the Consul CLI, an import and 200 agents",
          [python("tests/witness/agent_witness.py"), python("tests/witness/agent_machines.py"),
           *(python(f"tests/wire/consul/{name}_test.py") for name in ("agent_settings", "agent_store", "import_consul"))], [ROOT, AMD64, CONSUL]),
    Entry("consul-login", 2, "Compare consul login with Consul's, and import Consul's auth methods",
          [python("tests/witness/login_witness.py")], [AMD64, CONSUL]),
    # systemd-resolved is only unpacked, because it would become this machine's resolver if it were installed.
    Entry("dns", 5, "Compare DNS with Consul's; run dig, glibc and systemd-resolved during failovers",
          ["mkdir -p build/resolved",
           "(cd build/resolved; apt-get download systemd-resolved libsystemd-shared; for one in *.deb; do dpkg -x $one .; done)",
           "RESOLVED=build/resolved " + python("tests/witness/dns_witness.py")], [ROOT, AMD64, WITNESS, CONSUL]),
    Entry("zookeeper-suites", 10, "Run the test suites of kazoo and of ZooKeeper's C client",
          ["/usr/bin/" + python("tests/wire/zookeeper/kazoo_suite.py"), python("tests/wire/zookeeper/zookeeper_c_suite.py", "build/zookeeper-suite")],
          [DEBIAN, WITNESS]),
    # Dubbo's registry compiles ZooKeeper's C client, against the headers of Node.js. Its binding, the package zookeeper, does not compile
    # with Node.js 26, neither in the version 4.10.1 that Dubbo installs nor in 7.3.0.
    Entry("dubbo", 5, "Call Dubbo providers for Node.js, and find them through Consul and Eureka",
          ['export PATH="$PWD/build/node-20/bin:$PATH" npm_config_nodedir="$PWD/build/node-20" CPLUS_INCLUDE_PATH="$PWD/build/node-20/include"',
           "npm install --no-audit --no-fund --prefix build/dubbo "
           "apache-dubbo-registry@0.0.2 apache-dubbo-service@0.0.1 apache-dubbo-consumer@4.0.0",
           "NODE_PATH=build/dubbo/node_modules " + python("tests/witness/dubbo_witness.py")], [WITNESS, conda("node-20", "node", "nodejs=20")]),
    Entry("nacos", 20, "Run the Nacos SDKs during failovers, and release Spring Cloud Alibaba and Dubbo",
          ["/usr/bin/" + python("tests/witness/nacos_witness.py", "build/nacos")], [ROOT, WITNESS, NPM]),
    Entry("nats-stories", 10, "Compare responses with nats-server's in STORIES=200 random scenarios of each kind",
          [python("tests/wire/queue/nats_diff.py", "--stories ${STORIES:-200} --seed $(date +%s)")], [DEBIAN]),
    Entry("nats-go", 3, "Run programs that use the NATS Go client, also during failovers",
          [python("tests/wire/queue/nats_clients_test.py", "go build/tests/wire")], [WITNESS]),
    Entry("nats-cli", 5, "Run the nats command, and exchange backups with nats-server 2.15",
          [python("tests/witness/natscli_witness.py", "build/natscli")], [WITNESS, NATS_CLI]),
    Entry("grpc", 2, "Call through the gateway with grpcurl and @grpc/grpc-js",
          ["/usr/bin/" + python("tests/witness/grpc_witness.py", "build/grpcurl/bin/grpcurl build/grpc-js/node_modules")],
          [conda("grpcurl", "grpcurl", "grpcurl"), npm("grpc-js", "@grpc/grpc-js@1.14")]),
    Entry("oidc", 3, "Verify tokens of oidc-provider during an outage and a key rotation",
          ["NODE_PATH=build/oidc/node_modules " + python("tests/witness/oidc_witness.py")], [OIDC]),
    Entry("oauth2-proxy", 2, "Log in with a browser, using the oauth2-proxy recipe of the authentication guide",
          ["NODE_PATH=build/oidc/node_modules " + python("tests/witness/oauth2_proxy_witness.py", "build/oauth2-proxy/bin/oauth2-proxy")],
          [DEBIAN, OIDC, conda("oauth2-proxy", "oauth2-proxy", "oauth2-proxy=7.15.1")]),
    Entry("spellings", 5, "Check path spellings of protected routes against Express, Django and Spring MVC",
          [python("tests/witness/spellings_witness.py", "build/spellings")], [MAVEN, NPM]),
    Entry("jaeger", 2, "Compare the Jaeger query API with a Jaeger that has the same Zipkin spans",
          [python("tests/witness/jaeger_witness.py", "build/jaeger/bin/jaeger-all-in-one")],
          [AMD64, conda("jaeger", "jaeger-all-in-one", "jaeger-all-in-one")]),
    Entry("logcli", 1, "Query a node with Loki's logcli", [python("tests/witness/logcli_witness.py", "build/logcli/bin/logcli")], [AMD64, LOGCLI]),
    Entry("otel", 5, "Export metrics from several workers with the OpenTelemetry SDKs for Python and Node.js",
          [python("tests/witness/otel_witness.py", "build/otel")], [NPM, packages("install")]),
    Entry("logql", 2, "Run the query test scripts of Loki", ["python3 -B tests/witness/logql_witness.py build/tests/witness/logql_engine $CHECKOUTS"],
          [checkout("CHECKOUTS", "../loki")], "tests/witness/logql_engine"),
    Entry("promql", 3, 'Run the query test scripts of PROMETHEUS="3.14.0 3.16.0"',
          ["python3 -B tests/witness/promql_witness.py build/tests/witness/logql_engine ${PROMETHEUS:-3.14.0 3.16.0}"],
          [WITNESS], "tests/witness/logql_engine"),
    Entry("rules", 10, "Import a collection of Prometheus rules, and raise 30,000 alerts", [python("tests/witness/rules_witness.py", '"$RULES"')],
          [checkout("RULES", "../awesome-prometheus-alerts/dist/rules")]),
]
TIERS = {"suites": SUITES, "simulation": SIMULATION, "chaos": CHAOS, "soak": SOAK, "recovery": RECOVERY, "installation": INSTALLATION,
         "applications": APPLICATIONS, "clients": CLIENTS}
CHECKS = [check for tier in TIERS.values() for check in tier]


def with_load(*programs: str) -> str:
    return " ".join(["flotilla", *(f"bench/{program}" for program in programs)])


GB = "--gb ${GB:-10}"
BENCHMARKS = [
    Entry("headline", 15, "Measure the headline figures, and update docs/performance.md (the default)", ["bench/report"],
          [peers("etcd haproxy nats-server nginx zookeeper")],
          with_load("load", "logs_load", "queue_load", "responder", "sync_probe", "upstream") + " tests/chaos/fabric"),
    Entry("stack", 30, "Compare a whole application with six other programs, and update the READMEs", ["bench/stack --write"],
          [ROOT, peers("consul jaeger nats-server nomad prometheus traefik")], with_load("stack_service")),
    Entry("partial", 30, "Compare what visitors see during hangs and partial failures", ["bench/partial-failures"],
          [ROOT, peers("consul nomad traefik"), npm("socket.io", "socket.io@4.8.4 socket.io-client@4.8.4")]),
    Entry("modules", 5, "Measure single modules, such as the HTTP parser, the event loop, the log and the store",
          ["for program in http1_parse loop_echo lanes traffic_match dns_codec; do build/bench/$program; done",
           "for program in wal_append store_put stream_apply tree_apply; do build/bench/$program build; done"], [BENCH], "all"),
    Entry("raft", 15, "Compare writes and reads with ZooKeeper, etcd and libraft", ["bench/raft"], [peers("etcd zookeeper")], "all"),
    Entry("failover", 15, "Compare failover time with etcd and ZooKeeper", ["bench/failover"], [peers("etcd zookeeper")], "all"),
    Entry("delay", 15, "Measure writes and failover with 2 ms and 30 ms of network delay",
          ["bench/delay", *(f"bench/failover --delay {ms} --kinds SIGKILL --faults 30 --peer-faults 3" for ms in (2, 30))],
          [ROOT, peers("etcd zookeeper")], "all"),
    Entry("restart", 3, "Measure the start of a node with 256 MB, after a clean stop and after kill -9", [python("bench/restart.py")]),
    Entry("restore", 3, "Measure a restore of 256 MB into three running nodes", [python("bench/restore.py")]),
    Entry("removals", 5, "Measure how large deletions delay writes", ["python3 -B bench/removals.py build"], targets=with_load("load")),
    Entry("waiting", 5, "Measure how blocking queries and large lists delay other clients", ["python3 -B bench/waiting.py build"],
          targets=with_load("load")),
    Entry("groups", 5, "Measure the cost of 4,000 idle data groups", [python("bench/idle_groups.py")]),
    Entry("scale", 20, "Measure idle cost, propagation and recovery with 3, 9 and 32 nodes", ["bench/scale"], [ROOT], with_load("fleet_service")),
    Entry("mixed", 15, "Measure gateway and key/value latency beside five kinds of background work", ["bench/mixed"], [peers("etcd")],
          with_load("paced_load", "upstream", "logs_load", "queue_load", "load")),
    Entry("gateway", 10, "Compare plain proxying, and HTTPS with HTTP/2 and a JWT, with nginx, HAProxy and Caddy", ["bench/gateway --only nodes,jwt"],
          [peers("haproxy nginx")], with_load("upstream", "relay", "gateway_standalone", "jwt_load")),
    Entry("gateway-change", 2, "Measure how changes of 10,000 routes delay requests", ["bench/gateway_change.sh"], [BENCH], with_load("upstream")),
    Entry("auth", 2, "Measure the CPU time of a request with a known token, on protected and open routes", ["bench/auth build/flotilla"], [BENCH]),
    Entry("https", 2, "Compare the time to the first HTTPS response with Caddy", ["bench/https build/flotilla"], [BENCH]),
    Entry("grpc", 3, "Compare unary gRPC calls per CPU second with nginx and HAProxy", ["bench/grpc build/flotilla"], [BENCH]),
    Entry("calls", 5, "Compare calls between services with HAProxy, and measure the tunnel's cost", ["bench/calls build/flotilla"], [ROOT, BENCH]),
    Entry("consul", 10, "Compare queries, 10,000 watchers and memory with Consul", ["bench/consul build --consul $CONSUL"], [BENCH, CONSUL],
          with_load("watchers", "responder")),
    Entry("dns", 3, "Compare DNS responses per CPU second with Consul", ["bench/dns --consul $CONSUL"], [CONSUL], with_load("dns_load")),
    Entry("checks", 3, "Measure the cost of 10,000 HTTP checks every 10 s", ["python3 -B bench/checks.py build"], targets=with_load("check_floor")),
    Entry("registry", 5, "Measure Eureka heartbeats, lists, deltas and propagation with 10,000 instances",
          ["bench/registry", "python3 -B bench/catalog.py"], [BENCH]),
    Entry("nacos", 5, "Compare push latency and memory with r-nacos", ["bench/nacos.py build/flotilla"], [peers("rnacos")]),
    Entry("zookeeper", 10, "Compare writes, reads, watches, sessions and memory with ZooKeeper", ["bench/zookeeper"], [peers("zookeeper")], "all"),
    Entry("queue", 5, "Compare messages, requests and streams with nats-server", ["bench/queue"], [peers("nats-server")], with_load("queue_load")),
    Entry("queue-memory", 3, "Measure the memory of many subjects, consumers and connections", [python("bench/queue_memory.py")]),
    Entry("consumers", 2, "Measure the CPU time of deliveries, and of a publish beside 10,000 consumers", ["bench/consumers"]),
    Entry("blocks", 15, "Measure catch-up, kill -9 and purge of a stream of GB=10 (needs 3.5 times that on disk)",
          [f"python3 -B bench/blocks.py build {GB}"], targets=with_load("queue_load")),
    Entry("logs", 10, "Push and search GB=10 of logs (needs a fifth of that on disk)", [f"bench/logs {GB}"], targets=with_load("logs_load", "part_seal")),
    Entry("search", 15, "Compare searches in GB=10 of logs with ripgrep (needs that much free memory)", [f"bench/search {GB}"], [BENCH],
          with_load("search_load", "logs_load")),
    Entry("metrics", 15, "Compare 100,000 series, and 30 days of 1,000, with Prometheus and VictoriaMetrics", ["bench/metrics"], [BENCH]),
    Entry("traces", 5, "Measure storing 10 million spans and reading a trace", ["bench/traces"]),
    Entry("fleet", 3, "Measure deployment, rollback, wake-up and 1,000 supervised processes", ["bench/fleet"], targets=with_load("fleet_service")),
    Entry("containers", 3, "Compare the CPU time and memory of running a container with podman", ["bench/containers build/flotilla"], [ROOT, BENCH]),
    Entry("push", 9, "Compare how soon a change is live after git push and after flotilla deploy", ["bench/push build/flotilla"], [ROOT]),
    Entry("backup-cost", 5, "Measure what a backup adds to its repository, compared with restic", [python("bench/backup_cost.py")], [ROOT]),
    Entry("wal-archive", 10, "Measure what the archive of PostgreSQL's log costs pgbench, and a restore of 2 GB", [python("bench/wal_archive.py")], [ROOT]),
    Entry("console", 5, "Measure the load time of each console page with 300 services; DATA=DIR keeps the data",
          ['bench/console build/flotilla ${DATA:+--data "$DATA"}']),
]


def script_of(entry: Entry) -> str:
    """Returns the shell script that meets an entry's requirements, builds its programs and runs it."""
    build = ["test -f build/build.ninja || meson setup build", f"ninja -C build {entry.targets}"] if entry.targets else []
    return "\n".join(["tools/bootstrap --test", *(requirement.command for requirement in entry.requires), *build, *entry.script])


def rotation(seed: int, checks: Sequence[Entry] = CHECKS) -> list[Entry]:
    """Returns the checks that .ci/run adds: the one that the seed chooses, and those after it that fit into ROTATION_MINUTES."""
    candidates = [check for check in checks if check.rotates]
    first = seed % len(candidates)
    chosen: list[Entry] = []
    for check in candidates[first:] + candidates[:first]:
        if sum(other.minutes for other in chosen) + check.minutes <= ROTATION_MINUTES:
            chosen.append(check)
    return chosen
