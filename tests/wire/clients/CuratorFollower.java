// Curator, unmodified, follows a part of the tree as Spring Cloud ZooKeeper does, and prints what it is told.
// One that follows a service as Spring does registers itself, too, as an instance of "follower".
// usage: CuratorFollower HOST:PORT tree|cache PATH   or   HOST:PORT spring|plain ROOT SERVICE

import java.util.TreeSet;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.cache.ChildData;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.framework.recipes.cache.CuratorCacheListener;
import org.apache.curator.framework.recipes.cache.TreeCache;
import org.apache.curator.framework.recipes.cache.TreeCacheEvent;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.RetryForever;
import org.apache.curator.x.discovery.ServiceCache;
import org.apache.curator.x.discovery.ServiceDiscovery;
import org.apache.curator.x.discovery.ServiceDiscoveryBuilder;
import org.apache.curator.x.discovery.ServiceInstance;
import org.apache.curator.x.discovery.details.ServiceCacheListener;
import org.springframework.cloud.zookeeper.discovery.ZookeeperInstance;

@SuppressWarnings("deprecation") // TreeCache is what Spring uses
public class CuratorFollower {
    static void say(ChildData node, boolean gone) {
        System.out.println(node.getPath() + (gone ? " gone" : "=" + new String(node.getData())));
    }

    // Each of these events refreshes a Spring application.
    static void tree(CuratorFramework client, String path) throws Exception {
        TreeCache cache = TreeCache.newBuilder(client, path).build();
        cache.getListenable().addListener((unused, event) -> {
            if (event.getType() == TreeCacheEvent.Type.INITIALIZED) {
                System.out.println("ready");
            } else if (event.getData() != null) {
                say(event.getData(), event.getType() == TreeCacheEvent.Type.NODE_REMOVED);
            }
        });
        cache.start();
    }

    static void cache(CuratorFramework client, String path) {
        CuratorCache cache = CuratorCache.build(client, path);
        cache.listenable().addListener(CuratorCacheListener.builder()
            .forAll((type, before, now) -> say(now == null ? before : now, now == null))
            .forInitialized(() -> System.out.println("ready")).build());
        cache.start();
    }

    static <T> String text(Iterable<ServiceInstance<T>> instances) {
        TreeSet<String> all = new TreeSet<>();
        for (ServiceInstance<T> instance : instances) {
            Object payload = instance.getPayload();
            all.add(instance.getId() + " " + instance.buildUriSpec()
                + (payload == null ? "" : " " + ((ZookeeperInstance) payload).metadata.get("instance_status")));
        }
        return all.toString();
    }

    static <T> void services(CuratorFramework client, Class<T> payload, String root, String name) throws Exception {
        ServiceDiscovery<T> discovery = ServiceDiscoveryBuilder.builder(payload).client(client).basePath(root).build();
        discovery.start();
        if (payload == ZookeeperInstance.class) {
            ZookeeperInstance own = new ZookeeperInstance();
            own.metadata = java.util.Map.of("instance_status", "UP");
            discovery.registerService(
                ServiceInstance.<T>builder().name("follower").address("127.0.0.6").port(86).payload(payload.cast(own)).build());
        }
        ServiceCache<T> cache = discovery.serviceCacheBuilder().name(name).build();
        cache.addListener(new ServiceCacheListener() {
            public void cacheChanged() {
                System.out.println(text(cache.getInstances()));
            }

            public void stateChanged(CuratorFramework unused, ConnectionState state) {}
        });
        cache.start();
        System.out.println("ready");
        System.out.println("asked " + text(discovery.queryForInstances(name)));
    }

    public static void main(String[] arguments) throws Exception {
        CuratorFramework client = CuratorFrameworkFactory.newClient(arguments[0], new RetryForever(100));
        client.start();
        switch (arguments[1]) {
            case "tree" -> tree(client, arguments[2]);
            case "cache" -> cache(client, arguments[2]);
            case "spring" -> services(client, ZookeeperInstance.class, arguments[2], arguments[3]);
            default -> services(client, Void.class, arguments[2], arguments[3]);
        }
        System.in.read();
        System.exit(0);
    }
}
