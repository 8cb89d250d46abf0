// Flyway, as run by several instances of an application that start together, and with a schema for each tenant.

import java.util.*;
import java.util.concurrent.atomic.AtomicInteger;
import org.flywaydb.core.Flyway;
import org.flywaydb.core.api.configuration.FluentConfiguration;
import org.flywaydb.database.postgresql.PostgreSQLConfigurationExtension;

public class WithFlyway extends Scenario {
    static FluentConfiguration flyway() {
        var configuration = Flyway.configure().dataSource(URL, USER, "").locations("classpath:migrations").cleanDisabled(false);
        // On any server, CREATE INDEX CONCURRENTLY would wait for the transaction that holds Flyway's default lock.
        configuration.getConfigurationExtension(PostgreSQLConfigurationExtension.class).setTransactionalLock(false);
        return configuration;
    }

    static void runChecks() {
        var tenant = new AtomicInteger();
        report("first release", () -> flyway().target("1").load().migrate().migrationsExecuted);
        report("a failed migration is rolled back", () -> {
            sql("INSERT INTO customer (name) VALUES (NULL)");
            return List.of(failure(() -> flyway().load().migrate()), schema(), sql("DELETE FROM customer WHERE name IS NULL RETURNING 1"));
        });
        report("each migration runs once", () -> inParallel(() -> flyway().load().migrate().migrationsExecuted));
        report("validate", () -> flyway().load().validateWithResult().validationSuccessful);
        report("history", () -> sql("SELECT (script, success) FROM flyway_schema_history ORDER BY installed_rank"));
        report("schema", Scenario::schema);
        report("rows", () -> sql("SELECT t FROM turnover t ORDER BY 1"));
        report("tenants side by side", () -> inParallel(
            () -> flyway().schemas("tenant-" + tenant.incrementAndGet()).target("2").load().migrate().migrationsExecuted));
    }

    public static void main(String[] arguments) throws Exception {
        // Flyway wants to begin with an empty schema.
        sql("DROP EXTENSION hstore");
        runChecks();
        waitForFailover();
        report("nothing is pending", () -> flyway().load().info().pending().length);
        report("clean", () -> List.of(flyway().load().clean().schemasCleaned, schema()));
        for (var tenant : List.of("tenant-1", "tenant-2", "tenant-3"))
            report("clean a tenant", () -> flyway().schemas(tenant).load().clean().schemasDropped);
        runChecks();
    }
}
