import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.util.HashMap;
import java.util.Map;
import java.util.Properties;
import java.util.Random;
import java.util.concurrent.Semaphore;
import org.apache.kafka.clients.producer.Callback;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.log4j.Level;
import org.apache.log4j.LogManager;

/** Java producers with default settings, one for each topic. sender.py describes the protocol. */
public class Sender {
    private final KafkaProducer<byte[], byte[]> producer;
    private final String topic;
    private long sent;

    private Sender(String topic, String servers) throws Exception {
        Properties settings = new Properties();
        settings.put("bootstrap.servers", servers);
        settings.put("key.serializer", ByteArraySerializer.class);
        settings.put("value.serializer", ByteArraySerializer.class);
        this.topic = topic;
        producer = new KafkaProducer<>(settings);
        for (int partition = producer.partitionsFor(topic).size() - 1; partition >= 0; partition--, sent++) {
            producer.send(new ProducerRecord<>(topic, partition, null, new byte[1]), (stored, error) -> check(error));
        }
        producer.flush();
    }

    private String window(double seconds, int size, int outstanding, boolean isKeyed) throws Exception {
        byte[] value = new byte[size];
        new Random(size).nextBytes(value);
        Semaphore room = new Semaphore(outstanding);
        Callback onResponse = (stored, error) -> {
            check(error);
            room.release();
        };
        long before = sent, began = System.nanoTime(), end = began + (long) (seconds * 1e9);
        do {
            room.acquire();
            byte[] key = isKeyed ? ByteBuffer.allocate(Long.BYTES).putLong(sent).array() : null;
            producer.send(new ProducerRecord<>(topic, key, value), onResponse);
            sent++;
        } while (System.nanoTime() < end);
        producer.flush();
        return (sent - before) + " " + (System.nanoTime() - began) / 1e9 + " " + sent;
    }

    private static void check(Exception error) {
        if (error != null) {
            System.err.println("a record was not acknowledged: " + error);
            Runtime.getRuntime().halt(1);
        }
    }

    public static void main(String[] arguments) throws Exception {
        LogManager.getRootLogger().setLevel(Level.OFF);
        Map<String, Sender> senders = new HashMap<>();
        BufferedReader commands = new BufferedReader(new InputStreamReader(System.in));
        for (String line = commands.readLine(); line != null; line = commands.readLine()) {
            String[] words = line.split(" ");
            String response = "done";
            switch (words[0]) {
                case "open" -> senders.put(words[1], new Sender(words[1], words[2]));
                case "close" -> senders.remove(words[1]).producer.close();
                default -> response = senders.get(words[1]).window(
                    Double.parseDouble(words[2]), Integer.parseInt(words[3]), Integer.parseInt(words[4]),
                    words[5].equals("keyed"));
            }
            System.out.println(response);
        }
    }
}
