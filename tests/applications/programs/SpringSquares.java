package programs;

import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.core.KafkaTemplate;

/** The square of each amount, in the listener container's transactions. Argument: the brokers. */
@EnableAutoConfiguration
public class SpringSquares {
    private final KafkaTemplate<String, String> template;

    SpringSquares(KafkaTemplate<String, String> template) {
        this.template = template;
    }

    @KafkaListener(topics = "orders", groupId = "squares", batch = "true")
    void square(List<ConsumerRecord<String, String>> orders) {
        for (ConsumerRecord<String, String> order : orders) {
            long amount = Long.parseLong(order.value());
            template.send("results", order.key(), Long.toString(amount * amount));
        }
    }

    public static void main(String[] arguments) {
        SpringApplication application = new SpringApplication(SpringSquares.class);
        application.setDefaultProperties(Map.of(
            "spring.kafka.bootstrap-servers", arguments[0],
            "spring.kafka.producer.transaction-id-prefix", "squares-",
            "spring.kafka.consumer.auto-offset-reset", "earliest",
            "spring.kafka.consumer.isolation-level", "read-committed"));
        application.run();
    }
}
