import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

/** The cases of clients.py. Each line of input is "CASE SERVERS NAME COUNT THREADS", and gets a line of milliseconds. */
public class Waits {
    static final byte[] VALUE = new byte[100];
    static final TopicPartition INPUT = new TopicPartition("input", 0);

    public static void main(String[] arguments) throws Exception {
        var lines = new BufferedReader(new InputStreamReader(System.in));
        var pool = Executors.newCachedThreadPool();
        for (String line; (line = lines.readLine()) != null; ) {
            String[] words = line.split(" ");
            List<Callable<Double>> runs = new ArrayList<>();
            for (int thread = 0; thread < Integer.parseInt(words[4]); thread++) {
                String name = words[2] + "-" + thread;
                runs.add(() -> words[0].equals("first")
                    ? firstRecord(words[1], name)
                    : transactions(words[1], name, Integer.parseInt(words[3]), words[0].equals("loop")));
            }
            try {
                double slowest = 0;
                for (var run : pool.invokeAll(runs)) slowest = Math.max(slowest, run.get());
                System.out.println(slowest);
            } catch (ExecutionException error) {
                System.out.println(error.getCause().toString().replace('\n', ' '));
            }
        }
        pool.shutdown();
    }

    static KafkaProducer<byte[], byte[]> producer(Map<String, Object> settings) {
        return new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
    }

    static double firstRecord(String servers, String topic) throws Exception {
        try (var producer = producer(Map.of("bootstrap.servers", servers))) {
            long began = System.nanoTime();
            producer.send(new ProducerRecord<>(topic, VALUE)).get();
            return (System.nanoTime() - began) / 1e6;
        }
    }

    static double transactions(String servers, String name, int count, boolean consumes) {
        Map<String, Object> reading = Map.of("bootstrap.servers", servers, "group.id", name, "enable.auto.commit", false);
        try (var producer = producer(Map.of("bootstrap.servers", servers, "transactional.id", name));
                var consumer = new KafkaConsumer<>(reading, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.assign(List.of(INPUT));
            consumer.seek(INPUT, 0);
            producer.initTransactions();
            Deque<byte[]> read = new ArrayDeque<>();
            long began = 0;
            for (int done = 0; done <= count; done++) {
                if (done == 1) began = System.nanoTime();
                while (consumes && read.size() < 3) consumer.poll(Duration.ofSeconds(1)).forEach(each -> read.add(each.value()));
                producer.beginTransaction();
                for (int each = 0; each < 3; each++) producer.send(new ProducerRecord<>("output", consumes ? read.pop() : VALUE));
                if (consumes) {
                    producer.sendOffsetsToTransaction(Map.of(INPUT, new OffsetAndMetadata(3 * done + 3)), consumer.groupMetadata());
                }
                producer.commitTransaction();
            }
            return (System.nanoTime() - began) / 1e6 / count;
        }
    }
}
