// Hibernate on a HikariCP pool that lives through the failover.

import com.zaxxer.hikari.HikariDataSource;
import jakarta.persistence.*;
import java.util.*;
import org.hibernate.SessionFactory;
import org.hibernate.annotations.JdbcTypeCode;
import org.hibernate.cfg.Configuration;
import org.hibernate.type.SqlTypes;

public class WithHibernate extends Scenario {
    public enum Kind { CURRENT, SAVINGS }

    @Entity(name = "Account")
    public static class Account {
        @Id @GeneratedValue(strategy = GenerationType.IDENTITY) Long id;
        @Version int version;
        @Column(unique = true) String name;
        @Enumerated(EnumType.STRING) @JdbcTypeCode(SqlTypes.NAMED_ENUM) Kind kind = Kind.SAVINGS;
        // A large object, and a table without a primary key
        @Lob String contract = "terms";
        @ElementCollection List<String> tags = new ArrayList<>(List.of("new", "new"));
        int balance;
    }

    // Hibernate derives 50 IDs from each value of the sequence.
    @Entity(name = "Payment")
    public static class Payment {
        @Id @GeneratedValue Long id;
        @ManyToOne(fetch = FetchType.LAZY) Account account;
        boolean sent;
    }

    static SessionFactory factory;

    static long open(String name) {
        var account = new Account();
        account.name = name;
        factory.inTransaction(session -> session.persist(account));
        return account.id;
    }

    static int insertPayments(long id) {
        factory.inTransaction(session -> {
            for (int n = 0; n < 70; n++) {
                var payment = new Payment();
                payment.account = session.getReference(Account.class, id);
                session.persist(payment);
            }
        });
        return 70;
    }

    static int sendPayments() {
        int total = 0;
        for (int sent = -1; sent != 0; total += sent)
            sent = factory.fromTransaction(session -> {
                // A timeout of -2 means SKIP LOCKED.
                var payments = session.createQuery("from Payment where not sent order by id", Payment.class).setMaxResults(15)
                    .setLockMode(LockModeType.PESSIMISTIC_WRITE).setHint("jakarta.persistence.lock.timeout", -2).list();
                payments.forEach(payment -> payment.sent = true);
                return payments.size();
            });
        return total;
    }

    // Only a stale version is retried, and only if the row was not locked.
    static int deposit(long id, LockModeType lock) {
        int done = 0;
        while (done < 8) {
            try {
                factory.inTransaction(session -> {
                    session.find(Account.class, id, lock).balance++;
                    session.flush();
                });
                done++;
            } catch (OptimisticLockException e) {
                if (lock != LockModeType.NONE || !(e.getCause() instanceof org.hibernate.StaleStateException))
                    throw e;
            }
        }
        return done;
    }

    static void runChecks(String name) {
        factory.getSchemaManager().validateMappedObjects();
        long id = open(name);
        report("schema", Scenario::schema);
        report("duplicate name", () -> failure(() -> open(name)));
        report("batches", () -> inParallel(() -> insertPayments(id)));
        report("each payment is sent once", () -> inParallel(WithHibernate::sendPayments));
        report("pessimistic locks", () -> inParallel(() -> deposit(id, LockModeType.PESSIMISTIC_WRITE)));
        report("optimistic locks", () -> inParallel(() -> deposit(id, LockModeType.NONE)));
        report("nowait", () -> factory.fromTransaction(holder -> {
            holder.find(Account.class, id, LockModeType.PESSIMISTIC_WRITE);
            try {
                return failure(() -> factory.fromTransaction(
                    other -> other.find(Account.class, id, LockModeType.PESSIMISTIC_WRITE, Timeout.ms(0))));
            } catch (Exception e) {
                throw new IllegalStateException(e);
            }
        }));
        factory.inTransaction(session -> session.find(Account.class, id).tags.set(0, "active"));
        report("accounts", () -> factory.fromTransaction(session -> session.createQuery("from Account order by id", Account.class).list()
            .stream().map(a -> List.of(a.name, a.version, a.balance, a.kind, a.contract, a.tags.stream().sorted().toList())).toList()));
    }

    public static void main(String[] arguments) throws Exception {
        // The pool would not test a connection that was used in the last 500 ms, and a stock server restarts faster.
        System.setProperty("com.zaxxer.hikari.aliveBypassWindowMs", "0");
        try (var pool = new HikariDataSource()) {
            pool.setJdbcUrl(URL);
            pool.setUsername(USER);
            pool.setMaximumPoolSize(6);
            var configuration = new Configuration().addAnnotatedClass(Account.class).addAnnotatedClass(Payment.class)
                .setProperty("hibernate.hbm2ddl.auto", "create-drop").setProperty("hibernate.jdbc.batch_size", "25");
            configuration.getProperties().put("jakarta.persistence.nonJtaDataSource", pool);
            factory = configuration.buildSessionFactory();
            runChecks("Ada");
            waitForFailover();
            runChecks("Grace");
            factory.close();
            report("the schema is dropped", Scenario::schema);
        }
    }
}
