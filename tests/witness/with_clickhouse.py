"""ClickHouse's replicated tables keep their log of parts in ZooKeeper's tree."""

import re
import subprocess
import threading

import bed
import rig

CONFIG = """<yandex>
<logger><level>warning</level><console>1</console></logger>
<listen_host>127.0.0.1</listen_host><http_port>{http}</http_port><tcp_port>{tcp}</tcp_port><interserver_http_port>{inter}</interserver_http_port>
<interserver_http_host>127.0.0.1</interserver_http_host><path>{folder}/</path><tmp_path>{folder}/tmp/</tmp_path><mark_cache_size>5368709</mark_cache_size>
<users_config>{users}</users_config><default_profile>default</default_profile><default_database>default</default_database>
<zookeeper>{nodes}</zookeeper><macros><replica>{name}</replica></macros>
</yandex>
"""
USERS = """<yandex><profiles><default><max_memory_usage>1000000000</max_memory_usage></default></profiles><quotas><default></default></quotas>
<users><default><password></password><networks><ip>::/0</ip></networks><profile>default</profile><quota>default</quota></default></users></yandex>
"""


class Server:
    def __init__(self, ground, name):
        self.http, tcp, inter = rig.free_ports(3)
        folder, config, users = ground.folder(name), ground.root / f"{name}.xml", ground.root / f"{name}-users.xml"
        nodes = "".join(f'<node index="{number}"><host>127.0.0.1</host><port>{node.zookeeper}</port></node>'
                        for number, node in enumerate(ground.nodes.nodes, 1))
        config.write_text(CONFIG.format(http=self.http, tcp=tcp, inter=inter, folder=folder, users=users, nodes=nodes, name=name))
        users.write_text(USERS)
        ground.start(f"clickhouse-{name}", ["clickhouse-server", f"--config-file={config}"])
        rig.wait_until("ClickHouse serves", lambda: self.sql("SELECT 1") == "1", bed.PROGRESS_S)
        self.sql("CREATE TABLE kept (day Date, number UInt64) ENGINE = ReplicatedMergeTree('/clickhouse/kept', '{replica}', day, number, 8192)")

    def sql(self, text):
        answer = rig.ask(self.http, "POST", "/", text, timeout_s=60)
        rig.check(answer.status == 200, answer.text())
        return answer.text().strip()


class Writer:
    """Inserts numbers, each again until it is acknowledged: ClickHouse drops what it has already."""

    def __init__(self, server):
        self.server, self.done, self.again, self.ends = server, 0, 0, False
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def run(self):
        while not self.ends:
            try:
                self.server.sql(f"INSERT INTO kept VALUES ('2026-01-01', {self.done})")
                self.done += 1
            except (rig.Failure, OSError):
                self.again += 1


def witness(ground):
    try:
        output = subprocess.run(["clickhouse-client", "--version"], capture_output=True, text=True).stdout
    except OSError:
        raise bed.Missing("Debian's clickhouse-server and clickhouse-client are not installed") from None
    first, second = Server(ground, "one"), Server(ground, "two")
    writer = Writer(first)
    ground.kill_leaders(lambda: writer.done)
    writer.ends = True
    writer.thread.join()
    wanted = f"{writer.done}\t{writer.done}"
    rig.wait_until("the second replica has every row once", lambda: second.sql("SELECT count(), uniqExact(number) FROM kept") == wanted, bed.PROGRESS_S)
    version = re.search(r"\d+(\.\d+)+", output).group()
    return f"ClickHouse {version}", "ZooKeeper's protocol", f"{writer.done} inserts ({writer.again} said again), each once on both replicas"
