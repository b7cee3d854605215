import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.file.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

/** The protocol of worker.py. It serves one job after another, so that its code stays compiled. */
public class Worker {
    static final BufferedReader INPUT = new BufferedReader(new InputStreamReader(System.in));

    record Schedule(long start, long stop, long rate, long burst, long untimed, long timed) {}

    public static void main(String[] arguments) throws Exception {
        var records = Files.readAllLines(Path.of(arguments[1])).stream().map(each -> each.split("\t")).toList();
        for (String line; (line = INPUT.readLine()) != null; ) {
            String[] words = line.split("\t");
            Map<String, Object> settings = new HashMap<>(Map.of("bootstrap.servers", words[0]));
            Arrays.stream(words).skip(3).map(each -> each.split("=", 2)).forEach(each -> settings.put(each[0], each[1]));
            long[] offsets = numbers(words[2]);
            if (arguments[0].equals("producer")) produce(settings, words[1], offsets.length, records);
            else consume(settings, words[1], offsets);
        }
    }

    static void produce(Map<String, Object> settings, String topic, int partitions, List<String[]> records) throws Exception {
        var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        for (int each = 0; each < partitions; each++) producer.send(new ProducerRecord<>(topic, each, null, stamped(records.get(0)[1], 0)));
        producer.flush();
        var schedule = ready();
        List<Long> delays = new ArrayList<>();
        for (long number = -schedule.untimed; number < schedule.timed && System.nanoTime() < schedule.stop; number++) {
            long due = schedule.start + (number - Math.floorMod(number, schedule.burst)) * 1_000_000_000 / schedule.rate;
            if (number >= 0) delays.add(Math.max(0, System.nanoTime() - due) / 1000);
            while (System.nanoTime() < due) LockSupport.parkNanos(due - System.nanoTime());
            String[] record = records.get(Math.floorMod(number + schedule.untimed, records.size()));
            producer.send(new ProducerRecord<>(topic, record[0], stamped(record[1], due)));
            if (schedule.burst > 1 && (number + 1) % schedule.burst == 0) producer.flush();
        }
        report(delays);
        producer.close(Duration.ZERO);
    }

    static void consume(Map<String, Object> settings, String topic, long[] offsets) throws Exception {
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.assign(IntStream.range(0, offsets.length).mapToObj(each -> new TopicPartition(topic, each)).toList());
            for (var each : consumer.assignment()) consumer.seek(each, offsets[each.partition()]);
            consumer.poll(Duration.ofMinutes(1));
            var schedule = ready();
            List<Long> delays = new ArrayList<>();
            while (delays.size() < schedule.timed && System.nanoTime() < schedule.stop) {
                var records = consumer.poll(Duration.ofMillis(100));
                long now = System.nanoTime();
                for (var each : records) {
                    long due = Long.parseLong(each.value(), 8, 27, 10);
                    if (due >= schedule.start) delays.add((now - due) / 1000);
                }
            }
            report(delays);
        }
    }

    static String stamped(String value, long due) {
        String digits = Long.toString(due);
        return "{\"due\":\"" + "0".repeat(19 - digits.length()) + digits + "\"," + value.substring(1);
    }

    static long[] numbers(String text) {
        return Arrays.stream(text.split("[ ,]")).mapToLong(Long::parseLong).toArray();
    }

    static Schedule ready() throws Exception {
        System.out.println("ready");
        long[] fields = numbers(INPUT.readLine());
        return new Schedule(fields[0], fields[1], fields[2], fields[3], fields[4], fields[5]);
    }

    static void report(List<Long> delays) throws Exception {
        System.out.println("done");
        INPUT.readLine();
        System.out.println(delays.stream().map(String::valueOf).collect(Collectors.joining(" ")));
    }
}
