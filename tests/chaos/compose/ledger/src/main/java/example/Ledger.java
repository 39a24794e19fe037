package example;

import java.util.List;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;

/** Stores names in MariaDB. Like an application with migrations, it exits if the database is down at its start. */
@SpringBootApplication
@RestController
public class Ledger {
    private final JdbcTemplate database;

    Ledger(JdbcTemplate database) {
        this.database = database;
        database.execute("SELECT 1 FROM entry");
    }

    @PostMapping("/entries/{name}")
    void add(@PathVariable String name) {
        database.update("INSERT IGNORE INTO entry VALUES (?)", name);
    }

    /** Is slow, so that a release meets requests in flight. */
    @GetMapping("/entries")
    List<String> list() throws InterruptedException {
        Thread.sleep(500);
        return database.queryForList("SELECT name FROM entry", String.class);
    }

    public static void main(String[] arguments) {
        SpringApplication.run(Ledger.class, arguments);
    }
}
