package example;

import org.apache.dubbo.config.annotation.DubboReference;
import org.apache.dubbo.config.spring.context.annotation.EnableDubbo;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.RestController;

/** A Dubbo consumer that calls tax. Only flotilla deploy registers its HTTP port. */
@SpringBootApplication
@EnableDubbo
@RestController
public class Billing {
    // Dubbo's two default retries would hide failed calls from the test of this example. The default timeout
    // of 1 s is too short for the first call to a new JVM on a busy machine.
    @DubboReference(retries = 0, timeout = 10_000)
    private TaxService tax;

    public static void main(String[] args) {
        SpringApplication.run(Billing.class, args);
    }

    @GetMapping("/total/{cents}")
    int total(@PathVariable int cents) {
        return cents + tax.taxOn(cents);
    }
}
