import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.file.*;
import java.util.*;
import java.util.concurrent.*;
import java.util.stream.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

/** The protocol of transactor.py. An instance is one worker. */
public class Transactor {
    public static void main(String[] arguments) throws Exception {
        var input = new BufferedReader(new InputStreamReader(System.in));
        var records = Files.readAllLines(Path.of(arguments[1])).stream().map(each -> each.split("\t")).toList();
        for (String line; (line = input.readLine()) != null; ) {
            String[] words = line.split(" ");
            Map<String, Object> settings = new HashMap<>(Map.of("bootstrap.servers", words[0]));
            Arrays.stream(words).skip(5).map(each -> each.split("=", 2)).forEach(each -> settings.put(each[0], each[1]));
            int count = Integer.parseInt(words[3]), size = Integer.parseInt(words[4]), share = records.size() / count;
            List<Transactor> workers = together(IntStream.range(0, count).mapToObj(each -> () ->
                new Transactor(settings, words[1], words[2] + "-" + each, size, records.subList(each * share, (each + 1) * share))));
            System.out.println("ready");
            long end = (long) (Double.parseDouble(input.readLine()) * 1e9) + System.nanoTime();
            List<String> times = together(workers.stream().map(each -> () -> each.run(end)));
            System.out.println(String.join(" ", times));
            for (var each : workers) each.producer.close();
        }
    }

    static <T> List<T> together(Stream<Callable<T>> tasks) throws Exception {
        var pool = Executors.newCachedThreadPool();
        try {
            List<T> results = new ArrayList<>();
            for (var each : pool.invokeAll(tasks.toList())) results.add(each.get());
            return results;
        } finally {
            pool.shutdown();
        }
    }

    final KafkaProducer<String, String> producer;
    final ConsumerGroupMetadata group;
    final String topic;
    final int size;
    final List<String[]> records;
    int offset;

    Transactor(Map<String, Object> common, String topic, String name, int size, List<String[]> records) {
        this.topic = topic;
        this.size = size;
        this.records = records;
        Map<String, Object> settings = new HashMap<>(common);
        settings.putAll(Map.of("group.id", name, "transactional.id", name));
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            group = consumer.groupMetadata();
        }
        producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        producer.initTransactions();
        transact();
    }

    void transact() {
        producer.beginTransaction();
        for (int each = 0; each < size; each++) {
            String[] record = records.get(offset++ % records.size());
            producer.send(new ProducerRecord<>(topic, record[0], record[1]));
        }
        producer.sendOffsetsToTransaction(Map.of(new TopicPartition(topic, 0), new OffsetAndMetadata(offset)), group);
        producer.commitTransaction();
    }

    String run(long end) {
        var times = new StringJoiner(" ");
        do {
            long began = System.nanoTime();
            transact();
            times.add(Long.toString((System.nanoTime() - began) / 1000));
        } while (System.nanoTime() < end);
        return times.toString();
    }
}
