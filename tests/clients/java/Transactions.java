import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Runs transactions and prints the producer epoch after each. Arguments: bootstrap servers, one name for the topic,
 * group and transactional id, then "commit" or "abort" for each transaction.
 */
public class Transactions {
    @SuppressWarnings("removal")
    public static void main(String[] arguments) throws Exception {
        String name = arguments[1];
        Map<String, Object> config = Map.of("bootstrap.servers", arguments[0], "transactional.id", name);
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
             var admin = Admin.create(Map.of("bootstrap.servers", arguments[0]))) {
            producer.initTransactions();
            for (int number = 0; number < arguments.length - 2; number++) {
                String end = arguments[number + 2];
                producer.beginTransaction();
                producer.sendOffsetsToTransaction(
                    Map.of(new TopicPartition(name, 0), new OffsetAndMetadata(number)), new ConsumerGroupMetadata(name));
                producer.send(new ProducerRecord<>(name, end + "-" + number));
                producer.flush();
                if (end.equals("commit")) {
                    producer.commitTransaction();
                } else {
                    producer.abortTransaction();
                }
                System.out.println(admin.describeTransactions(List.of(name)).description(name).get().producerEpoch());
            }
        }
    }
}
