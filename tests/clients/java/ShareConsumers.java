import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.StringJoiner;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * Runs share consumers for a test. Each line of input is a command, a consumer's name and arguments. Each is answered
 * by a line that starts with "ok" or "failed".
 */
public class ShareConsumers {
    private static final Map<String, KafkaShareConsumer<String, String>> CONSUMERS = new HashMap<>();
    private static final Map<String, ConsumerRecord<String, String>> RECORDS = new HashMap<>();

    public static void main(String[] arguments) throws Exception {
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            List<String> words = List.of(line.split(" "));
            try {
                System.out.println("ok " + run(words.get(0), words.get(1), words.subList(2, words.size())));
            } catch (RuntimeException error) {
                System.out.println("failed " + error);
            }
        }
    }

    private static String run(String command, String name, List<String> arguments) {
        var consumer = CONSUMERS.get(name);
        var result = new StringJoiner(" ");
        switch (command) {
            case "open" -> CONSUMERS.put(name, open(arguments.get(0), arguments.subList(1, arguments.size())));
            case "poll" -> consumer.poll(Duration.ofMillis(100)).forEach(record -> {
                RECORDS.put(name + "@" + record.offset(), record);
                result.add(record.offset() + ":" + record.deliveryCount().orElseThrow() + ":" + record.value());
            });
            case "acknowledge" -> consumer.acknowledge(
                RECORDS.remove(name + "@" + arguments.get(0)), AcknowledgeType.valueOf(arguments.get(1)));
            case "commit" -> consumer.commitSync().values().forEach(
                outcome -> outcome.ifPresent(error -> result.add(error.getClass().getSimpleName())));
            case "close" -> consumer.close();
            default -> throw new IllegalArgumentException("unknown command " + command);
        }
        return result.toString();
    }

    private static KafkaShareConsumer<String, String> open(String topic, List<String> settings) {
        Map<String, Object> config = new HashMap<>();
        for (String setting : settings) {
            String[] parts = setting.split("=", 2);
            config.put(parts[0], parts[1]);
        }
        var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic));
        return consumer;
    }
}
