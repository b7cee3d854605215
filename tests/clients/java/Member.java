import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** A default consumer that prints its partitions, like group_member.py. Arguments: servers, group, topic. */
public class Member {
    public static void main(String[] arguments) {
        Map<String, Object> config = Map.of("bootstrap.servers", arguments[0], "group.id", arguments[1]);
        var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(arguments[2]));
        while (true) {
            consumer.poll(Duration.ofSeconds(1));
            var names = consumer.assignment().stream().map(each -> "[\"" + each.topic() + "\"," + each.partition() + "]");
            System.out.println("{\"assigned\": " + names.toList() + "}");
        }
    }
}
