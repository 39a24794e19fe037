// The probe of nacos_witness.py for nacos-client 1.x to 3.x.
import com.alibaba.nacos.api.NacosFactory;
import com.alibaba.nacos.api.config.ConfigService;
import com.alibaba.nacos.api.config.listener.AbstractListener;
import com.alibaba.nacos.api.naming.NamingService;
import com.alibaba.nacos.api.naming.listener.NamingEvent;
import java.util.Properties;
import java.util.stream.Collectors;

public class Probe {
    public static void main(String[] arguments) throws Exception {
        Properties settings = new Properties();
        settings.put("serverAddr", System.getenv("NACOS_ADDR"));
        settings.put("username", System.getenv("NACOS_USERNAME"));
        settings.put("password", System.getenv("NACOS_PASSWORD"));
        ConfigService config = NacosFactory.createConfigService(settings);
        NamingService naming = NacosFactory.createNamingService(settings);
        String port = arguments[0];

        System.out.println("config " + config.getConfig("shared", "DEFAULT_GROUP", 10000));
        config.addListener("shared", "DEFAULT_GROUP", new AbstractListener() {
            @Override
            public void receiveConfigInfo(String text) {
                System.out.println("config " + text);
            }
        });
        config.publishConfig("from-" + port, "DEFAULT_GROUP", "端口 " + port);
        config.removeConfig("obsolete-" + port, "DEFAULT_GROUP");
        naming.registerInstance("probes", "127.0.0.1", Integer.parseInt(port));
        naming.subscribe("probes", event -> System.out.println("instances " + ((NamingEvent) event).getInstances().stream()
            .filter(one -> one.isHealthy()).map(one -> "" + one.getPort()).collect(Collectors.joining(" "))));
        System.in.read();
        naming.deregisterInstance("probes", "127.0.0.1", Integer.parseInt(port));
        System.exit(0);
    }
}
