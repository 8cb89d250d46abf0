import io.debezium.embedded.Connect;
import io.debezium.engine.DebeziumEngine;
import java.io.FileReader;
import java.util.Properties;
import org.apache.kafka.connect.data.Struct;
import org.apache.kafka.connect.source.SourceRecord;

/** Runs Debezium's embedded engine with a properties file, and prints each event as a JSON array. */
public class Engine {
    static void print(SourceRecord record) {
        Struct value = (Struct) record.value();
        // A tombstone follows each deletion.
        if (value == null)
            return;
        Struct source = value.getStruct("source");
        String line = "[\"" + source.get("schema") + "." + source.get("table") + "\",\"" + value.get("op") + "\"";
        line += "," + record.sourceOffset().get("lsn");
        if (source.get("table").equals("items")) {
            Struct row = value.getStruct("after");
            line += "," + ((Struct) record.key()).get("id") + "," + (row == null ? null : "\"" + row.get("note") + "\"");
        }
        System.out.println(line + "]");
    }

    public static void main(String[] arguments) throws Exception {
        Properties properties = new Properties();
        properties.load(new FileReader(arguments[0]));
        DebeziumEngine.create(Connect.class).using(properties).notifying(event -> print(event.value())).build().run();
        // The engine ends only after an error.
        System.exit(1);
    }
}
