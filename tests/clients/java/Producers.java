import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Any number of producers in one JVM. Each input line runs in a thread, and is one of
 *
 * <pre>
 * NAME open KEY=VALUE...
 * NAME send TOPIC PARTITION VALUE...
 * NAME close
 * </pre>
 *
 * When it has finished, a line with NAME is printed, followed by the class of each error.
 */
public class Producers {
    private static final Map<String, KafkaProducer<String, String>> OPEN = new ConcurrentHashMap<>();

    public static void main(String[] arguments) {
        for (var lines = new Scanner(System.in); lines.hasNextLine(); ) {
            String[] words = lines.nextLine().split(" ");
            new Thread(() -> {
                var reply = new StringBuilder(words[0]);
                try {
                    run(words, reply);
                } catch (RuntimeException | InterruptedException error) {
                    reply.append(' ').append(error.getClass().getSimpleName());
                }
                System.out.println(reply);
            }).start();
        }
        System.exit(0);
    }

    private static void run(String[] words, StringBuilder reply) throws InterruptedException {
        switch (words[1]) {
            case "open" -> {
                Map<String, Object> config = new HashMap<>();
                for (int i = 2; i < words.length; i++) {
                    config.put(words[i].split("=")[0], words[i].split("=")[1]);
                }
                OPEN.put(words[0], new KafkaProducer<>(config, new StringSerializer(), new StringSerializer()));
            }
            case "send" -> {
                var results = new ArrayList<Future<?>>();
                for (int i = 4; i < words.length; i++) {
                    var record = new ProducerRecord<String, String>(words[2], Integer.valueOf(words[3]), null, words[i]);
                    results.add(OPEN.get(words[0]).send(record));
                }
                for (var result : results) {
                    try {
                        result.get();
                    } catch (ExecutionException error) {
                        reply.append(' ').append(error.getCause().getClass().getSimpleName());
                    }
                }
            }
            case "close" -> OPEN.remove(words[0]).close(Duration.ZERO);
            default -> throw new IllegalArgumentException(words[1]);
        }
    }
}
