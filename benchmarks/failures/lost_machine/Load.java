import java.time.Duration;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** What `client.py` does, with the Java client. Arguments: servers, topic, group, CA file or nothing, and settings. */
public final class Load {
    public static void main(String[] arguments) throws Exception {
        Properties settings = new Properties();
        settings.put("bootstrap.servers", arguments[0]);
        if (!arguments[3].isEmpty()) {
            settings.put("security.protocol", "SSL");
            settings.put("ssl.truststore.type", "PEM");
            settings.put("ssl.truststore.location", arguments[3]);
        }
        for (String pair : List.of(arguments).subList(4, arguments.length)) settings.put(pair.split("=")[0], pair.split("=")[1]);
        Properties member = (Properties) settings.clone();
        member.put("group.id", arguments[2]);
        member.put("auto.offset.reset", "earliest");
        new Thread(() -> consume(member, arguments[1])).start();
        var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        long first = System.nanoTime();
        for (long number = 0; ; number++) {
            long due = first + number * 50_000_000;
            Thread.sleep(Math.max(0, due - System.nanoTime()) / 1_000_000);
            String value = Long.toString(due);
            tell("due", value);
            var record = new ProducerRecord<String, String>(arguments[1], (int) (number % 6), null, value);
            producer.send(record, (stored, error) -> tell(error == null ? "acked" : "failed", value));
        }
    }

    private static void consume(Properties settings, String topic) {
        var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic));
        while (true) consumer.poll(Duration.ofSeconds(1)).forEach(record -> tell("read", record.value()));
    }

    private static void tell(String event, String value) {
        System.out.println(event + " " + value + " " + System.nanoTime());
    }
}
