import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Prints the records of some topics, like tests/peers/readers_go. Arguments: servers, isolation, TOPIC:LAST_OFFSET... */
public class Reader {
    public static void main(String[] arguments) {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", arguments[0], "isolation.level", arguments[1], "auto.offset.reset", "earliest");
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            for (String wanted : List.of(arguments).subList(2, arguments.length)) {
                String[] parts = wanted.split(":");
                var partition = new TopicPartition(parts[0], 0);
                consumer.assign(List.of(partition));
                while (consumer.position(partition) <= Long.parseLong(parts[1])) {
                    for (var record : consumer.poll(Duration.ofMillis(200))) {
                        System.out.println(record.topic() + " " + record.offset() + " " + record.value());
                    }
                }
            }
        }
    }
}
