// ZooKeeper's Java client and Curator (framework, recipes, discovery), unmodified.
// usage: java ZookeeperLife one|three HOST:PORT,...   (run by zookeeper_test.py)
//
// Prints each claim that held. A line `! REQUEST` asks who runs it for a fault and waits until it is done.

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.List;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.atomic.DistributedAtomicLong;
import org.apache.curator.framework.recipes.barriers.DistributedDoubleBarrier;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.recipes.locks.InterProcessReadWriteLock;
import org.apache.curator.framework.recipes.locks.InterProcessSemaphoreV2;
import org.apache.curator.framework.recipes.nodes.PersistentNode;
import org.apache.curator.framework.recipes.shared.SharedCount;
import org.apache.curator.retry.RetryForever;
import org.apache.curator.retry.RetryNTimes;
import org.apache.curator.x.discovery.ServiceCache;
import org.apache.curator.x.discovery.ServiceDiscovery;
import org.apache.curator.x.discovery.ServiceDiscoveryBuilder;
import org.apache.curator.x.discovery.ServiceInstance;
import org.apache.zookeeper.AddWatchMode;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.Op;
import org.apache.zookeeper.WatchedEvent;
import org.apache.zookeeper.Watcher;
import org.apache.zookeeper.ZooDefs.Ids;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.data.Stat;

public class ZookeeperLife {
    static final int SESSION_MS = 10000;
    static final int LIMIT_S = 60;
    static String hosts;

    interface Call {
        Object run() throws Exception;
    }

    static void check(boolean holds, String claim) {
        if (!holds) throw new AssertionError("does not hold: " + claim);
    }

    static void until(Call condition, String claim) throws Exception {
        long end = System.nanoTime() + TimeUnit.SECONDS.toNanos(LIMIT_S);
        while (!Boolean.TRUE.equals(condition.run())) {
            check(System.nanoTime() < end, "never: " + claim);
            Thread.sleep(20);
        }
    }

    static void refused(KeeperException.Code code, Call call) throws Exception {
        try {
            call.run();
        } catch (KeeperException error) {
            check(error.code() == code, code + ", not " + error.code());
            return;
        }
        throw new AssertionError("is not refused with " + code);
    }

    static void together(Call... calls) throws Exception {
        ConcurrentLinkedQueue<Throwable> errors = new ConcurrentLinkedQueue<>();
        List<Thread> threads = new ArrayList<>();
        for (Call call : calls) {
            Thread thread = new Thread(() -> {
                try {
                    call.run();
                } catch (Throwable error) {
                    errors.add(error);
                }
            });
            thread.setDaemon(true);
            thread.start();
            threads.add(thread);
        }
        for (Thread thread : threads) {
            thread.join(LIMIT_S * 1000);
            check(!thread.isAlive(), "it ends");
        }
        if (!errors.isEmpty()) throw new Exception(errors.peek());
    }

    static void fault(String request) throws Exception {
        System.out.println("! " + request);
        check("done".equals(input.readLine()), "the fault is made");
    }

    static final BufferedReader input = new BufferedReader(new InputStreamReader(System.in));

    static CuratorFramework curator() throws Exception {
        return curator(hosts);
    }

    static CuratorFramework curator(String hosts) throws Exception {
        CuratorFramework client = CuratorFrameworkFactory.builder().connectString(hosts).sessionTimeoutMs(SESSION_MS)
                .connectionTimeoutMs(5000).retryPolicy(new RetryForever(50)).build();
        client.start();
        check(client.blockUntilConnected(LIMIT_S, TimeUnit.SECONDS), "Curator connects");
        return client;
    }

    // ---- the plain client -------------------------------------------------------------------------------------------

    // Keeps what it is told.
    static class Ear implements Watcher {
        final ConcurrentLinkedQueue<String> heard = new ConcurrentLinkedQueue<>();
        final CountDownLatch connected = new CountDownLatch(1);

        public void process(WatchedEvent event) {
            if (event.getType() != Event.EventType.None) heard.add(event.getType() + " " + event.getPath());
            else if (event.getState() == Event.KeeperState.SyncConnected) connected.countDown();
        }

        void expect(String... wanted) throws Exception {
            until(() -> heard.size() >= wanted.length, "heard " + Arrays.toString(wanted) + ", so far " + heard);
            check(new ArrayList<>(heard).equals(Arrays.asList(wanted)), heard + " is " + Arrays.toString(wanted));
            heard.clear();
        }
    }

    static ZooKeeper plain(Ear ear) throws Exception {
        ZooKeeper client = new ZooKeeper(hosts, SESSION_MS, ear);
        check(ear.connected.await(LIMIT_S, TimeUnit.SECONDS), "the client connects");
        return client;
    }

    static void plainClient() throws Exception {
        Ear ear = new Ear();
        ZooKeeper one = plain(new Ear());
        ZooKeeper two = plain(ear);
        Stat stat = new Stat();
        one.create("/java", new byte[] {1}, Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT, stat);
        check(stat.getVersion() == 0 && stat.getNumChildren() == 0, "the Stat of a new node");
        two.addWatch("/java", AddWatchMode.PERSISTENT_RECURSIVE);
        one.setData("/java", new byte[] {2}, 0);
        refused(KeeperException.Code.BADVERSION, () -> one.setData("/java", null, 0));
        refused(KeeperException.Code.NODEEXISTS, () -> one.create("/java", null, Ids.OPEN_ACL_UNSAFE, CreateMode.CONTAINER));
        one.create("/java/c", null, Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT);
        one.create("/java/c/e", null, Ids.OPEN_ACL_UNSAFE, CreateMode.EPHEMERAL);
        check(two.getEphemerals("/java").isEmpty() && one.getEphemerals("/java").size() == 1, "whose ephemeral it is");
        check(two.getAllChildrenNumber("/java") == 2, "two below");
        one.close();
        ear.expect("NodeDataChanged /java", "NodeCreated /java/c", "NodeCreated /java/c/e", "NodeDeleted /java/c/e");
        two.removeWatches("/java", ear, Watcher.WatcherType.Any, false);
        ear.expect("PersistentWatchRemoved /java");
        // One that never had a child stays; one that has lost its last goes at a time of its own.
        two.create("/java/box", null, Ids.OPEN_ACL_UNSAFE, CreateMode.CONTAINER);
        refused(KeeperException.Code.NONODE, () -> two.multi(Arrays.asList(Op.delete("/java/c", -1), Op.check("/nobody", 0))));
        check(two.exists("/java/c", false) != null, "a failed multi does nothing");
        two.multi(Arrays.asList(Op.delete("/java/c", -1), Op.delete("/java/box", -1), Op.delete("/java", -1)));
        two.close();
        System.out.println("the plain client creates, watches below a node, and does several things at once");
    }

    // ---- recipes ----------------------------------------------------------------------------------------------------

    static void recipes(CuratorFramework one, CuratorFramework two) throws Exception {
        Call count = () -> {
            DistributedAtomicLong number = new DistributedAtomicLong(one, "/r/long", new RetryNTimes(1000, 1));
            for (int i = 0; i < 30; i++) check(number.increment().succeeded(), "it counts");
            return null;
        };
        together(count, count);
        check(new DistributedAtomicLong(two, "/r/long", new RetryNTimes(1, 1)).get().postValue() == 60, "60 counted");
        DistributedDoubleBarrier in = new DistributedDoubleBarrier(one, "/r/barrier", 2);
        DistributedDoubleBarrier out = new DistributedDoubleBarrier(two, "/r/barrier", 2);
        // Both are in before one leaves: it takes its node along, for which the other may be looking still.
        together(() -> in.enter(LIMIT_S, TimeUnit.SECONDS), () -> out.enter(LIMIT_S, TimeUnit.SECONDS));
        together(() -> in.leave(LIMIT_S, TimeUnit.SECONDS), () -> out.leave(LIMIT_S, TimeUnit.SECONDS));
        InterProcessReadWriteLock shared = new InterProcessReadWriteLock(one, "/r/rw");
        InterProcessReadWriteLock other = new InterProcessReadWriteLock(two, "/r/rw");
        shared.readLock().acquire();
        check(other.readLock().acquire(LIMIT_S, TimeUnit.SECONDS), "two read");
        other.readLock().release();
        check(!other.writeLock().acquire(50, TimeUnit.MILLISECONDS), "nobody writes meanwhile");
        shared.readLock().release();
        InterProcessSemaphoreV2 few = new InterProcessSemaphoreV2(one, "/r/few", 1);
        few.returnLease(few.acquire());
        SharedCount seen = new SharedCount(two, "/r/count", 0);
        SharedCount said = new SharedCount(one, "/r/count", 0);
        seen.start();
        said.start();
        said.setCount(7);
        until(() -> seen.getCount() == 7, "the shared count is seen");
        seen.close();
        said.close();
        System.out.println("counters, barriers, shared locks, semaphores");
    }

    static void caches(CuratorFramework one, CuratorFramework two) throws Exception {
        one.create().creatingParentContainersIfNeeded().forPath("/cached/a/b", "1".getBytes());
        CuratorCache cache = CuratorCache.build(two, "/cached");
        cache.start();
        until(() -> cache.get("/cached/a/b").isPresent(), "the cache is filled");
        for (int i = 0; i < 50; i++) one.create().forPath("/cached/a/n" + i, new byte[0]);
        one.setData().forPath("/cached/a/b", "2".getBytes());
        until(() -> cache.size() == 53 && cache.get("/cached/a/b").get().getData()[0] == '2', "the cache follows");
        one.delete().deletingChildrenIfNeeded().forPath("/cached/a");
        until(() -> cache.size() == 1, "the cache forgets");
        cache.close();
        System.out.println("a cache of a whole tree follows it");
    }

    static void leaders(CuratorFramework one, CuratorFramework two) throws Exception {
        LeaderLatch first = new LeaderLatch(one, "/latch", "first");
        LeaderLatch second = new LeaderLatch(two, "/latch", "second");
        first.start();
        check(first.await(LIMIT_S, TimeUnit.SECONDS), "the first leads");
        second.start();
        until(() -> second.getParticipants().size() == 2, "two take part");
        check(!second.hasLeadership(), "one leads");
        first.close();
        check(second.await(LIMIT_S, TimeUnit.SECONDS), "the second leads");
        second.close();
        System.out.println("leadership is handed on");
    }

    static void discovery(CuratorFramework one, CuratorFramework two) throws Exception {
        ServiceInstance<Void> instance = ServiceInstance.<Void>builder().name("shop").address("127.0.0.1").port(80).build();
        ServiceDiscovery<Void> giver =
                ServiceDiscoveryBuilder.builder(Void.class).client(one).basePath("/services").thisInstance(instance).build();
        ServiceDiscovery<Void> taker =
                ServiceDiscoveryBuilder.builder(Void.class).client(two).basePath("/services").build();
        giver.start();
        taker.start();
        Collection<ServiceInstance<Void>> found = taker.queryForInstances("shop");
        check(found.size() == 1 && found.iterator().next().getPort() == 80, "the service is found");
        ServiceCache<Void> cache = taker.serviceCacheBuilder().name("shop").build();
        cache.start();
        until(() -> cache.getInstances().size() == 1, "the service cache has it");
        giver.close();
        until(() -> cache.getInstances().isEmpty(), "the service cache sees it go");
        cache.close();
        taker.close();
        System.out.println("services are registered, found, and go");
    }

    // ---- three nodes, two of which are killed ------------------------------------------------------------------------

    // Clients that count under a lock: two in it at once, or a lost count, and it fails.
    static class Contenders {
        final List<CuratorFramework> clients = new ArrayList<>();
        final List<Thread> threads = new ArrayList<>();
        final ConcurrentLinkedQueue<Throwable> errors = new ConcurrentLinkedQueue<>();
        final AtomicInteger inside = new AtomicInteger();
        final AtomicInteger rounds = new AtomicInteger();
        volatile boolean ends;

        Contenders(int size) throws Exception {
            for (int i = 0; i < size; i++) clients.add(curator());
            clients.get(0).create().forPath("/count", "0".getBytes());
            for (CuratorFramework client : clients) {
                Thread thread = new Thread(() -> run(client));
                thread.setDaemon(true);
                thread.start();
                threads.add(thread);
            }
        }

        void run(CuratorFramework client) {
            try {
                InterProcessMutex mutex = new InterProcessMutex(client, "/lock");
                while (!ends) {
                    mutex.acquire();
                    check(inside.incrementAndGet() == 1, "one holds the lock");
                    int value = Integer.parseInt(new String(client.getData().forPath("/count")));
                    client.setData().forPath("/count", Integer.toString(value + 1).getBytes());
                    rounds.incrementAndGet();
                    inside.decrementAndGet();
                    mutex.release();
                }
            } catch (Throwable error) {
                errors.add(error);
            }
        }

        void progress() throws Exception {
            int before = rounds.get();
            until(() -> !errors.isEmpty() || rounds.get() > before + 10, "the lock goes round");
            if (!errors.isEmpty()) throw new Exception(errors.peek());
        }

        void end() throws Exception {
            ends = true;
            for (Thread thread : threads) thread.join(LIMIT_S * 1000);
            if (!errors.isEmpty()) throw new Exception(errors.peek());
            // The last one may have counted at another node: behind a write of its own a client sees all before.
            clients.get(0).setData().forPath("/", new byte[0]);
            int value = Integer.parseInt(new String(clients.get(0).getData().forPath("/count")));
            check(value == rounds.get(), "counted " + rounds + ", and there is " + value);
            for (CuratorFramework client : clients) client.close();
            System.out.println("the lock was held " + value + " times, never twice at once");
        }
    }

    static List<String> sorted(String list) {
        return Arrays.stream(list.split(",")).sorted().toList();
    }

    static void followsTheEnsemble() throws Exception {
        CuratorFramework client = curator(hosts.split(",")[0]);
        until(() -> sorted(client.getZookeeperClient().getCurrentConnectionString()).equals(sorted(hosts)), "it knows all servers");
        check(client.getCurrentConfig().getVotingMembers().size() == 3, "three vote");
        client.close();
        System.out.println("who knows one server learns of all");
    }

    static void throughTwoDeaths() throws Exception {
        Ear ear = new Ear();
        CuratorFramework one = curator();
        ZooKeeper watcher = plain(ear);
        PersistentNode mine = new PersistentNode(one, CreateMode.EPHEMERAL, false, "/mine", new byte[0]);
        mine.start();
        check(mine.waitForInitialCreate(LIMIT_S, TimeUnit.SECONDS), "the ephemeral is there");
        watcher.addWatch("/mine", AddWatchMode.PERSISTENT);
        long session = one.getZookeeperClient().getZooKeeper().getSessionId();
        Contenders contenders = new Contenders(3);
        contenders.progress();
        for (String victim : new String[] {"connected", "leader"}) {
            String told = one.getZookeeperClient().getZooKeeper().toString();
            String port = told.replaceFirst("(?s).*remoteserver:[^ ]*:(\\d+).*", "$1");
            fault("kill " + (victim.equals("leader") ? victim : port));
            contenders.progress();
            // An event may be lost while the watcher is not connected: a persistent watch is armed again, no more.
            until(() -> {
                one.setData().forPath("/mine", victim.getBytes());
                return ear.heard.contains("NodeDataChanged /mine");
            }, "the watch is still there");
            check(!ear.heard.contains("NodeDeleted /mine"), "the ephemeral stays");
            ear.heard.clear();
            check(one.getZookeeperClient().getZooKeeper().getSessionId() == session, "the session stays");
            System.out.println("session, ephemeral and watches outlive the " + victim + " node");
            fault("heal");
        }
        contenders.end();
        mine.close();
        one.close();
        until(() -> ear.heard.contains("NodeDeleted /mine"), "the ephemeral goes with its session");
        watcher.close();
    }

    public static void main(String[] arguments) throws Exception {
        hosts = arguments[1];
        if (arguments[0].equals("three")) {
            followsTheEnsemble();
            throughTwoDeaths();
            System.exit(0);
        }
        plainClient();
        CuratorFramework one = curator();
        CuratorFramework two = curator();
        recipes(one, two);
        caches(one, two);
        leaders(one, two);
        discovery(one, two);
        one.close();
        two.close();
        System.exit(0);
    }
}
