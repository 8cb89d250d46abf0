// Reporting and plain SQL for the scenarios in this directory.  ../../README.md describes the protocol.

import java.sql.*;
import java.util.*;
import java.util.concurrent.*;

class Scenario {
    static final String URL =
        "jdbc:postgresql://" + System.getenv("PGHOST") + ":" + System.getenv("PGPORT") + "/" + System.getenv("PGDATABASE");
    static final String USER = System.getenv("PGUSER");

    static void report(String name, Callable<?> check) {
        Object value;
        try {
            value = check.call();
        } catch (Exception e) {
            e.printStackTrace();
            value = "error: " + e;
        }
        System.out.println("\nRESULT\t" + name + "\t" + String.valueOf(value).replace('\n', ' '));
    }

    static void waitForFailover() throws Exception {
        System.out.println("\nREADY");
        System.in.readAllBytes();
    }

    static Connection connect() throws SQLException {
        return DriverManager.getConnection(URL, USER, "");
    }

    // Returns the first column.  Each call has a new connection.
    static List<String> sql(String text) throws SQLException {
        var values = new ArrayList<String>();
        try (var connection = connect(); var statement = connection.createStatement()) {
            if (statement.execute(text))
                for (var rows = statement.getResultSet(); rows.next();)
                    values.add(rows.getString(1));
        }
        return values;
    }

    static List<String> schema() throws SQLException {
        return sql("""
            SELECT concat_ws(' ', table_name, column_name, udt_name, is_nullable) FROM information_schema.columns WHERE table_schema = 'public'
            UNION ALL SELECT indexdef FROM pg_indexes WHERE schemaname = 'public' ORDER BY 1""");
    }

    // Runs the work in three threads, and adds up their results.
    static int inParallel(Callable<Integer> work) throws Exception {
        var threads = Executors.newCachedThreadPool();
        try {
            int sum = 0;
            for (var result : threads.invokeAll(Collections.nCopies(3, work)))
                sum += result.get();
            return sum;
        } finally {
            threads.shutdown();
        }
    }

    // The SQLSTATE with which the work fails
    static String failure(Callable<?> work) throws Exception {
        try {
            work.call();
        } catch (Exception e) {
            for (Throwable cause = e; cause != null; cause = cause.getCause())
                if (cause instanceof SQLException error)
                    return error.getSQLState();
            throw e;
        }
        return "error: it did not fail";
    }
}
