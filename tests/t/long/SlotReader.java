/*
 * Prints the changes of a test_decoding slot through the JDBC driver's replication API, and reconnects after any error.
 *
 *	java SlotReader.java URL SLOT
 *
 * Like a typical change data capture tool, it resumes at its last commit and discards transactions that are not past it.
 */
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.util.concurrent.TimeUnit;
import org.postgresql.PGConnection;
import org.postgresql.replication.LogSequenceNumber;
import org.postgresql.replication.PGReplicationStream;

public class SlotReader
{
	private static LogSequenceNumber position = LogSequenceNumber.INVALID_LSN;

	private static void read(Connection connection, String slot) throws SQLException
	{
		PGReplicationStream stream = connection.unwrap(PGConnection.class).getReplicationAPI().replicationStream().logical()
			.withSlotName(slot).withStartPosition(position).withStatusInterval(1, TimeUnit.SECONDS).start();
		StringBuilder transaction = new StringBuilder();

		for (ByteBuffer message = stream.read(); message != null; message = stream.read())
		{
			String line = StandardCharsets.UTF_8.decode(message).toString();

			transaction.append(line).append('\n');
			if (!line.startsWith("COMMIT"))
				continue;
			if (stream.getLastReceiveLSN().compareTo(position) > 0)
			{
				System.out.print(transaction);
				position = stream.getLastReceiveLSN();
				stream.setFlushedLSN(position);
			}
			transaction.setLength(0);
		}
	}

	public static void main(String[] arguments) throws InterruptedException
	{
		String url = arguments[0] + "&replication=database&assumeMinServerVersion=15&preferQueryMode=simple";

		for (;;)
		{
			try (Connection connection = DriverManager.getConnection(url))
			{
				read(connection, arguments[1]);
			}
			catch (SQLException error)
			{
				System.err.println(error.getMessage());
			}
			Thread.sleep(1000);
		}
	}
}
