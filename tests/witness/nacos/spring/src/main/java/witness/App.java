// The services of nacos_witness.py. The profile "caller" calls the profile "greeter" over HTTP and over Dubbo.
package witness;

import org.apache.dubbo.config.annotation.DubboReference;
import org.apache.dubbo.config.annotation.DubboService;
import org.apache.dubbo.config.spring.context.annotation.EnableDubbo;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.cloud.client.loadbalancer.LoadBalanced;
import org.springframework.cloud.context.config.annotation.RefreshScope;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Profile;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.client.RestTemplate;

@SpringBootApplication
@EnableDubbo
public class App {
    @DubboService
    @Profile("greeter")
    public static class DubboGreeter implements Greeter {
        public String release() {
            return System.getenv("RELEASE");
        }
    }

    @RestController
    @RefreshScope
    public static class Greeting {
        @Value("${greeting}")
        String greeting;

        @GetMapping("/greeting")
        public String greeting() {
            return greeting + " " + System.getenv("RELEASE");
        }
    }

    @RestController
    @Profile("caller")
    public static class Caller {
        final RestTemplate http;
        @DubboReference(retries = 0, timeout = 20000, check = false)
        Greeter greeter;

        Caller(RestTemplate http) {
            this.http = http;
        }

        @GetMapping("/http")
        public String overHttp() {
            return http.getForObject("http://greeter/greeting", String.class);
        }

        @GetMapping("/dubbo")
        public String overDubbo() {
            return greeter.release();
        }
    }

    @Bean
    @LoadBalanced
    RestTemplate http() {
        return new RestTemplate();
    }

    public static void main(String[] arguments) {
        SpringApplication.run(App.class, arguments);
    }
}
