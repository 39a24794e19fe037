package spellings;

import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.http.ResponseEntity;
import org.springframework.web.bind.annotation.RequestMapping;
import org.springframework.web.bind.annotation.RestController;

/** A Spring MVC application, for spellings_witness.py. */
@SpringBootApplication
@RestController
public class SpringApp {
    @RequestMapping({"/admin", "/admin/users", "/metrics", "/teams/*/keys", "/users:delete"})
    ResponseEntity<Void> secret() {
        return ResponseEntity.ok().header("X-Private", "1").build();
    }

    @RequestMapping("/open")
    void open() {}

    public static void main(String[] args) {
        SpringApplication.run(SpringApp.class, args);
    }
}
