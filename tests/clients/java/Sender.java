import java.util.ArrayList;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.Future;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Sends the words of each input line in a batch each, and prints "sent" when all are acknowledged. Arguments: bootstrap
 * servers, topic and requests in flight.
 */
public class Sender {
    public static void main(String[] arguments) throws Exception {
        Map<String, Object> config = Map.of("bootstrap.servers", arguments[0], "batch.size", 0, "linger.ms", 0,
            "request.timeout.ms", 20_000, "delivery.timeout.ms", 30_000,
            "max.in.flight.requests.per.connection", arguments[2]);
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            for (var lines = new Scanner(System.in); lines.hasNextLine(); System.out.println("sent")) {
                var results = new ArrayList<Future<?>>();
                for (String word : lines.nextLine().split(" ")) {
                    results.add(producer.send(new ProducerRecord<>(arguments[1], word)));
                }
                for (var result : results) {
                    result.get();
                }
            }
        }
    }
}
