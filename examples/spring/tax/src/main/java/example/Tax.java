package example;

import org.apache.dubbo.config.annotation.DubboService;
import org.apache.dubbo.config.spring.context.annotation.EnableDubbo;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;

/** A Dubbo provider. */
@SpringBootApplication
@EnableDubbo
public class Tax {
    public static void main(String[] args) {
        SpringApplication.run(Tax.class, args);
    }

    @DubboService
    public static class FlatRate implements TaxService {
        @Override
        public int taxOn(int cents) {
            return cents / 5;
        }
    }
}
