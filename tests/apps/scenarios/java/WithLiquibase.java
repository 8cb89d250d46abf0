// Liquibase, with a new connection for each command.  Its history table has no primary key.

import java.util.*;
import liquibase.command.CommandScope;
import liquibase.database.DatabaseFactory;
import liquibase.database.jvm.JdbcConnection;
import liquibase.lockservice.StandardLockService;
import liquibase.snapshot.DatabaseSnapshot;
import liquibase.structure.core.Table;

public class WithLiquibase extends Scenario {
    static CommandScope command(String name) throws Exception {
        return new CommandScope(name).addArgumentValue("url", URL).addArgumentValue("username", USER)
            .addArgumentValue("changelogFile", "changelog.yaml");
    }

    static Object stateAfter(CommandScope command) throws Exception {
        command.execute();
        return List.of(sql("SELECT (id, exectype, tag) FROM databasechangelog ORDER BY orderexecuted"), schema());
    }

    static int tryLock() throws Exception {
        try (var connection = connect()) {
            var service = new StandardLockService();
            service.setDatabase(DatabaseFactory.getInstance().findCorrectDatabaseImplementation(new JdbcConnection(connection)));
            return service.acquireLock() ? 1 : 0;
        }
    }

    static void runChecks() {
        report("first release", () -> stateAfter(command("updateToTag").addArgumentValue("tag", "first")));
        report("a failed change set is rolled back", () -> {
            sql("INSERT INTO author (name, country) VALUES ('Verne', 'BE')");
            return List.of(failure(() -> command("update").execute()), schema(), sql("DELETE FROM author WHERE country = 'BE' RETURNING name"));
        });
        report("update", () -> stateAfter(command("update")));
        report("rows", () -> sql("SELECT surname FROM french UNION ALL SELECT code FROM country ORDER BY 1"));
        report("one instance gets the lock", () -> inParallel(WithLiquibase::tryLock));
        report("release locks", () -> {
            command("releaseLocks").execute();
            return sql("SELECT locked FROM databasechangeloglock");
        });
        report("snapshot", () -> ((DatabaseSnapshot) command("snapshot").execute().getResult("snapshot"))
            .get(Table.class).stream().map(table -> table.getName() + table.getColumns()).sorted().toList());
    }

    public static void main(String[] arguments) throws Exception {
        System.setProperty("liquibase.analytics.enabled", "false");
        runChecks();
        waitForFailover();
        report("rollback", () -> stateAfter(command("rollback").addArgumentValue("tag", "first")));
        report("drop all", () -> {
            command("dropAll").execute();
            return schema();
        });
        runChecks();
    }
}
