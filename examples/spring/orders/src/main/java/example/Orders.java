package example;

import java.util.Currency;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.boot.web.client.RestTemplateBuilder;
import org.springframework.cloud.client.loadbalancer.LoadBalanced;
import org.springframework.context.annotation.Bean;
import org.springframework.core.env.Environment;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.client.RestTemplate;

/** A Consul client that calls stock, and reads its currency from the key/value store. */
@SpringBootApplication
public class Orders {
    public static void main(String[] args) {
        SpringApplication.run(Orders.class, args);
    }

    @Bean
    @LoadBalanced
    RestTemplate services(RestTemplateBuilder builder) {
        return builder.build();
    }

    @RestController
    record Api(RestTemplate services, Environment settings) {
        @GetMapping("/quote/{item}")
        String quote(@PathVariable String item) {
            Integer cents = services.getForObject("http://stock/price/{item}", Integer.class, item);
            Currency currency = Currency.getInstance(settings.getProperty("shop.currency", "EUR"));
            return "%s: %d.%02d %s\n".formatted(item, cents / 100, cents % 100, currency);
        }
    }
}
