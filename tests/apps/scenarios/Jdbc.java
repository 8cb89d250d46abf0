// The JDBC driver, with a new connection for each step.

import java.io.ByteArrayInputStream;
import java.sql.*;
import java.util.*;
import java.util.concurrent.Callable;

public class Jdbc {
    static Connection connect() throws SQLException {
        var env = System.getenv();
        return DriverManager.getConnection(
            "jdbc:postgresql://" + env.get("PGHOST") + ":" + env.get("PGPORT") + "/" + env.get("PGDATABASE"), env.get("PGUSER"), "");
    }

    static List<String> column(ResultSet rows, int number) throws SQLException {
        var values = new ArrayList<String>();
        while (rows.next())
            values.add(rows.getString(number));
        return values;
    }

    static List<String> run(String sql) throws SQLException {
        try (var connection = connect(); var statement = connection.createStatement()) {
            return statement.execute(sql) ? column(statement.getResultSet(), 1) : List.of();
        }
    }

    static String sqlState(Callable<?> work) throws Exception {
        try {
            work.call();
            return "00000";
        } catch (SQLException e) {
            return e.getSQLState();
        }
    }

    static long greatestKey;

    static Object generatedKeysAscend() throws Exception {
        var ascending = new ArrayList<Boolean>();
        for (int batch = 0; batch < 5; batch++) {
            try (var connection = connect();
                 var insert = connection.prepareStatement("INSERT INTO item (n) VALUES (?)", Statement.RETURN_GENERATED_KEYS)) {
                for (int n = 0; n < 2; n++) {
                    insert.setInt(1, n);
                    insert.addBatch();
                }
                insert.executeBatch();
                for (var key : column(insert.getGeneratedKeys(), 1)) {
                    ascending.add(Long.parseLong(key) > greatestKey);
                    greatestKey = Math.max(greatestKey, Long.parseLong(key));
                }
            }
        }
        return ascending;
    }

    static Object queryTimeout() throws Exception {
        try (var connection = connect(); var statement = connection.createStatement()) {
            statement.setQueryTimeout(1);
            return sqlState(() -> statement.execute("INSERT INTO item (n) SELECT -1 FROM pg_sleep(5)"))
                + run("DELETE FROM item WHERE n = -1 RETURNING n");
        }
    }

    static Object savepointReleasesLocks() throws Exception {
        try (var connection = connect()) {
            connection.setAutoCommit(false);
            var savepoint = connection.setSavepoint();
            connection.createStatement().execute("UPDATE item SET n = 7");
            var whileLocked = sqlState(() -> run("SELECT n FROM item FOR UPDATE NOWAIT"));
            connection.rollback(savepoint);
            return whileLocked + sqlState(() -> run("SET lock_timeout = '20s'; SELECT n FROM item FOR UPDATE"));
        }
    }

    static Object repeatableRead() throws Exception {
        try (var connection = connect(); var statement = connection.createStatement()) {
            connection.setAutoCommit(false);
            connection.setTransactionIsolation(Connection.TRANSACTION_REPEATABLE_READ);
            statement.execute("SELECT 1");
            run("UPDATE item SET n = n + 1");
            return column(statement.executeQuery("SELECT sum(n) FROM item"), 1) + sqlState(() -> statement.execute("UPDATE item SET n = 0"));
        }
    }

    static Object blob() throws Exception {
        var bytes = new byte[100_000];
        new Random().nextBytes(bytes);
        try (var writer = connect(); var reader = connect(); var update = writer.prepareStatement("UPDATE item SET picture = ?")) {
            writer.setAutoCommit(false);
            reader.setAutoCommit(false);
            update.setBlob(1, new ByteArrayInputStream(bytes));
            update.execute();
            writer.commit();
            var rows = reader.createStatement().executeQuery("SELECT picture FROM item");
            rows.next();
            return Arrays.equals(bytes, rows.getBlob(1).getBinaryStream().readAllBytes());
        }
    }

    static Object preparedStatementAfterMigration() throws Exception {
        try (var connection = connect(); var select = connection.prepareStatement("SELECT * FROM item")) {
            // The driver prepares it on the server at the fifth execution.
            for (int n = 0; n < 6; n++)
                select.execute();
            run("ALTER TABLE item ADD extra" + select.getMetaData().getColumnCount() + " text");
            return List.of(select.executeQuery().getMetaData().getColumnCount(),
                column(connection.getMetaData().getColumns(null, connection.getSchema(), "item", null), 4));
        }
    }

    static void report(String name, Callable<?> check) {
        Object value;
        try {
            value = check.call();
        } catch (Exception e) {
            value = "error: " + e;
        }
        System.out.println("\nRESULT\t" + name + "\t" + value);
    }

    static void runChecks() {
        report("generated keys ascend", Jdbc::generatedKeysAscend);
        report("query timeout", Jdbc::queryTimeout);
        report("a savepoint releases locks", Jdbc::savepointReleasesLocks);
        report("repeatable read", Jdbc::repeatableRead);
        report("blob", Jdbc::blob);
        report("prepared statement after a migration", Jdbc::preparedStatementAfterMigration);
    }

    public static void main(String[] arguments) throws Exception {
        run("CREATE TABLE item (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, n int, picture oid)");
        runChecks();
        System.out.println("\nREADY");
        System.in.read();
        runChecks();
    }
}
