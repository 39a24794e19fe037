// Stands in for the payload of Spring Cloud ZooKeeper, which Debian does not have: its name and its three properties.
package org.springframework.cloud.zookeeper.discovery;

public class ZookeeperInstance {
    public String id;
    public String name;
    public java.util.Map<String, String> metadata;
}
