"""Ansible's modules consul, consul_kv and consul_session and its lookup consul_kv, which speak through python-consul."""

import itertools
import json
import shutil
import subprocess

import bed
import rig

PLAYBOOK = """
- hosts: localhost
  gather_facts: false
  module_defaults:
    community.general.consul: &at {host: 127.0.0.1, port: "{{ at }}"}
    community.general.consul_kv: *at
    community.general.consul_session: *at
  tasks:
    - community.general.consul: {service_name: shop, service_port: "{{ round }}", tags: [a], ttl: 1h}
    - {community.general.consul_kv: {key: shop/round, value: "r{{ round }}"}, register: first}
    - {community.general.consul_kv: {key: shop/round, value: "r{{ round }}"}, register: again}
    - {community.general.consul_session: {name: deploy, delay: 0}, register: session}
    - {community.general.consul_kv: {key: shop/lock, value: "r{{ round }}", state: acquire, session: "{{ session.session_id }}"}, register: lock}
    - community.general.consul_session: {id: "{{ session.session_id }}", state: absent}
    - assert:
        that:
          - first is changed and again is not changed and lock is changed
          - lookup('community.general.consul_kv', 'shop/round', host='127.0.0.1', port=at) == 'r' ~ round
"""


def witness(ground):
    if shutil.which("ansible-playbook") is None:
        raise bed.Missing("no ansible: tools/bootstrap --witness")
    version = subprocess.run(["ansible-community", "--version"], stdin=subprocess.DEVNULL, capture_output=True, text=True, check=True).stdout.split()[-1]
    folder, rounds, done = ground.folder("ansible"), itertools.count(1), []
    (folder / "play.yml").write_text(PLAYBOOK)

    def play():
        """At a node that runs, at once: also while there is no leader."""
        node, number = next(node for node in ground.nodes.nodes if node.runs()), next(rounds)
        variables = {"at": node.http, "round": number, "ansible_python_interpreter": "/usr/bin/python3"}
        run = ground.start("ansible", ["ansible-playbook", "-c", "local", "-i", "localhost,", "-e", json.dumps(variables), folder / "play.yml"],
                           env={"HOME": str(folder), "ANSIBLE_REMOTE_TEMP": str(folder), "LC_ALL": "C.UTF-8"})
        rig.check(run.wait(bed.PROGRESS_S) == 0, "the playbook has failed")
        rig.check(rig.ask(node.http, "GET", "/v1/agent/service/shop").json()["Port"] == number, "the service is as the playbook says")
        done.append(number)
        return len(done) * PLAYBOOK.count("\n    - ")

    play()
    ground.kill_leaders(play)
    return f"Ansible {version}", "Consul's services, keys and sessions", f"{len(done)} runs of a playbook, none failed"
