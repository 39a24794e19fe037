"""kazoo, unmodified, and its recipes. usage: zookeeper_kazoo.py one|three HOST:PORT,...   (run by zookeeper_test.py)

Prints each claim that held. A line `! REQUEST` asks who runs it for a fault and waits until it is done.
"""

import logging
import os
import sys
import threading
import time

from kazoo.client import KazooClient
from kazoo.exceptions import (BadVersionError, NoAuthError, NodeExistsError, NoNodeError, NotEmptyError, RolledBackError)
from kazoo.recipe.watchers import ChildrenWatch, DataWatch
from kazoo.retry import KazooRetry
from kazoo.security import make_digest_acl

HOSTS = sys.argv[2]
LIMIT_S = 60
ROUNDS = int(os.environ.get("ROUNDS", 1))  # of two deaths each


def connect(**options):
    patient = {"max_tries": -1, "delay": 0.05, "max_delay": 0.5}
    client = KazooClient(HOSTS, timeout=10.0, connection_retry=patient, command_retry=KazooRetry(**patient), **options)
    client.start(LIMIT_S)
    return client


def until(condition, claim):
    end = time.monotonic() + LIMIT_S
    while not condition():
        assert time.monotonic() < end, f"never: {claim}"
        time.sleep(0.02)


def refused(error, call, *arguments, **options):
    try:
        call(*arguments, **options)
    except error:
        return
    raise AssertionError(f"{call.__name__}{arguments} is not refused with {error.__name__}")


def together(*calls):
    """Runs them in threads; the first exception is raised here."""
    errors = []

    def run(call):
        try:
            call()
        except BaseException as error:  # whatever it is, it is told
            errors.append(error)

    threads = [threading.Thread(target=run, args=(call,), daemon=True) for call in calls]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(LIMIT_S)
        assert not thread.is_alive(), "does not end"
    if errors:
        raise errors[0]


def fault(request):
    print(f"! {request}", flush=True)
    assert sys.stdin.readline().strip() == "done", "nobody does it"


# ---- one node --------------------------------------------------------------------------------------------------------

def nodes_are_created_read_changed_and_deleted(one, two):
    assert one.create("/life/a", b"1", makepath=True) == "/life/a"
    data, stat = two.get("/life/a")
    assert (data, stat.version, stat.numChildren) == (b"1", 0, 0)
    assert one.set("/life/a", b"2", version=0).version == 1
    refused(BadVersionError, two.set, "/life/a", b"3", version=0)
    refused(NodeExistsError, one.create, "/life/a")
    refused(NotEmptyError, one.delete, "/life")
    refused(NoNodeError, one.get, "/nobody")
    assert two.get_children("/life") == ["a"]
    one.delete("/life", recursive=True)
    assert two.exists("/life") is None


def ephemerals_end_with_their_session(one, two):
    guest = connect()
    path = guest.create("/guests/g-", b"", ephemeral=True, sequence=True, makepath=True)
    assert path == "/guests/g-0000000000"
    gone = threading.Event()
    assert two.exists(path, watch=lambda event: gone.set()).ephemeralOwner == guest.client_id[0]
    guest.stop()
    assert gone.wait(LIMIT_S) and one.exists(path) is None


def transactions_are_whole_or_nothing(one, two):
    work = one.transaction()
    work.create("/whole", b"x")
    work.check("/whole", version=0)
    work.set_data("/whole", b"y")
    assert work.commit()[0] == "/whole" and two.get("/whole")[0] == b"y"
    work = one.transaction()
    work.delete("/whole")
    work.check("/nobody", version=0)
    assert [type(one) for one in work.commit()] == [RolledBackError, NoNodeError]
    assert two.exists("/whole")


def locked_nodes_are_read_by_their_owners_only(one, two):
    owner = connect(auth_data=[("digest", "ann:secret")])
    owner.create("/private", b"x", acl=[make_digest_acl("ann", "secret", all=True)])
    refused(NoAuthError, two.get, "/private")
    two.add_auth("digest", "ann:secret")
    assert two.get("/private")[0] == b"x"
    owner.stop()


def watchers_see_the_last_state(one, two):
    data, children = [], []
    one.create("/watched", b"0")
    DataWatch(two, "/watched", lambda value, stat: data.append(value))
    ChildrenWatch(two, "/watched", lambda names: children.append(sorted(names)))
    for number in range(20):
        one.set("/watched", str(number).encode())
        one.create(f"/watched/{number:02}")
    until(lambda: data[-1] == b"19" and len(children[-1]) == 20, "both watchers are up to date")
    one.delete("/watched", recursive=True)
    until(lambda: data[-1] is None, "the end is seen")


def counter_loses_nothing(one, two):
    def count(client):
        counter = client.Counter("/recipes/counter")
        for _ in range(30):
            counter += 1

    together(lambda: count(one), lambda: count(two))
    assert one.Counter("/recipes/counter").value == 60


def one_at_a_time_is_elected(one, two):
    leading, seen = [], []

    def lead(name):
        leading.append(name)
        assert len(leading) == 1, "two leaders"
        time.sleep(0.01)
        seen.append(leading.pop())

    together(lambda: one.Election("/recipes/election", "one").run(lead, "one"),
             lambda: two.Election("/recipes/election", "two").run(lead, "two"))
    assert sorted(seen) == ["one", "two"]


def barriers_hold_until_all_are_there(one, two):
    barrier = one.Barrier("/recipes/barrier")
    barrier.create()
    assert not two.Barrier("/recipes/barrier").wait(0.05)
    together(lambda: two.Barrier("/recipes/barrier").wait(LIMIT_S), barrier.remove)
    first, second = (client.DoubleBarrier("/recipes/double", 2) for client in (one, two))

    def pass_together(step):
        there = []

        def take(double, delay_s):
            time.sleep(delay_s)
            there.append(double)
            getattr(double, step)()
            assert len(there) == 2, f"{step} does not hold"

        together(lambda: take(first, 0), lambda: take(second, 0.05))

    # Nobody leaves before both are in. Who leaves deletes `ready` and maybe its own node. If the other has not yet
    # looked for them, its enter() waits for ever: a race of kazoo's recipe, on a real ZooKeeper too.
    pass_together("enter")
    pass_together("leave")


def queues_give_each_item_once(one, two):
    queue, got = one.LockingQueue("/recipes/queue"), []
    queue.put_all([str(number).encode() for number in range(30)])

    def take(client):
        mine = client.LockingQueue("/recipes/queue")
        while (item := mine.get(timeout=0.5)) is not None:
            got.append(int(item))
            assert mine.consume()

    together(lambda: take(one), lambda: take(two))
    assert sorted(got) == list(range(30))
    plain = one.Queue("/recipes/plain")
    plain.put(b"late", priority=200)
    plain.put(b"early", priority=10)
    assert [plain.get(), plain.get(), plain.get()] == [b"early", b"late", None]


def parties_know_who_is_there(one, two):
    for kind in ("Party", "ShallowParty"):
        party, other = (getattr(client, kind)(f"/recipes/{kind}", name) for client, name in ((one, "one"), (two, "two")))
        party.join()
        other.join()
        assert len(party) == 2 and sorted(party) == ["one", "two"]
        other.leave()
        assert list(party) == ["one"]


def semaphores_and_shared_locks_count(one, two):
    first, second = one.Semaphore("/recipes/few", max_leases=1), two.Semaphore("/recipes/few", max_leases=1)
    assert first.acquire() and not second.acquire(blocking=False)
    first.release()
    assert second.acquire(timeout=LIMIT_S)
    second.release()
    readers = [one.ReadLock("/recipes/shared"), two.ReadLock("/recipes/shared")]
    assert all(reader.acquire(timeout=LIMIT_S) for reader in readers)
    writer = one.WriteLock("/recipes/shared")
    assert not writer.acquire(blocking=False)
    for reader in readers:
        reader.release()
    assert writer.acquire(timeout=LIMIT_S)
    writer.release()


ORDINARY = [
    nodes_are_created_read_changed_and_deleted, ephemerals_end_with_their_session, transactions_are_whole_or_nothing,
    locked_nodes_are_read_by_their_owners_only, watchers_see_the_last_state, counter_loses_nothing,
    one_at_a_time_is_elected, barriers_hold_until_all_are_there, queues_give_each_item_once, parties_know_who_is_there,
    semaphores_and_shared_locks_count,
]


# ---- three nodes, two of which are killed ----------------------------------------------------------------------------

class Contenders:
    """Clients that count under a lock. Two in it at once, or a lost count, and it fails."""

    def __init__(self, size):
        self.clients, self.inside, self.rounds, self.ends = [connect() for _ in range(size)], [], 0, False
        self.clients[0].create("/count", b"0")
        self.threads = [threading.Thread(target=self.run, args=(client,), daemon=True) for client in self.clients]
        self.errors = []
        for thread in self.threads:
            thread.start()

    def run(self, client):
        try:
            while not self.ends:
                with client.Lock("/lock", str(id(client))):
                    self.inside.append(client)
                    assert len(self.inside) == 1, "two hold the lock"
                    value = int(client.retry(client.get, "/count")[0])
                    client.retry(client.set, "/count", str(value + 1).encode())
                    self.rounds += 1
                    self.inside.pop()
        except BaseException as error:  # told by progress()
            self.errors.append(error)

    def progress(self):
        before = self.rounds
        until(lambda: self.errors or self.rounds > before + 10, "the lock goes round")
        assert not self.errors, repr(self.errors)

    def end(self):
        self.ends = True
        for thread in self.threads:
            thread.join(LIMIT_S)
        assert not self.errors, repr(self.errors)
        self.clients[0].retry(self.clients[0].sync, "/count")  # the last one may have counted at another node
        value = int(self.clients[0].retry(self.clients[0].get, "/count")[0])
        assert value == self.rounds, f"counted {value}, not {self.rounds}"
        for client in self.clients:
            client.stop()
        print(f"the lock was held {value} times, never twice at once", flush=True)


def lives_through_two_deaths():
    client, watcher = connect(), connect()
    session = client.client_id
    client.create("/mine", b"", ephemeral=True)
    until(lambda: watcher.exists("/mine"), "the watcher's node has it")
    seen = []
    watcher.DataWatch("/mine", lambda value, stat: seen.append(value))
    contenders = Contenders(3)
    contenders.progress()
    for victim in ("connected", "leader") * ROUNDS:
        port = client._connection._socket.getpeername()[1]
        fault(f"kill {port if victim == 'connected' else victim}")
        client.retry(client.set, "/mine", victim.encode())
        until(lambda: seen[-1] == victim.encode(), "the watcher sees the change")
        contenders.progress()
        assert client.client_id == session, "another session"
        print(f"session, ephemeral and watches outlive the {victim} node", flush=True)
        fault("heal")
    assert None not in seen, "the ephemeral was gone for a while"
    contenders.end()
    client.stop()
    until(lambda: seen[-1] is None, "the ephemeral goes with its session")
    watcher.stop()


def main():
    logging.getLogger().addHandler(logging.NullHandler())  # its trouble with dead nodes is no news
    if sys.argv[1] == "three":
        lives_through_two_deaths()
        return
    one, two = connect(), connect()
    for case in ORDINARY:
        case(one, two)
        print(case.__name__.replace("_", " "), flush=True)
    one.stop()
    two.stop()


main()
