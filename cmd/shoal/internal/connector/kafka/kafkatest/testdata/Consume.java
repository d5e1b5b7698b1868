import java.time.Duration;
import java.util.Base64;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.utils.Utils;

/** Prints the id, key and value of each committed record in Base64. Arguments: a broker and a topic. */
public class Consume {
    public static void main(String[] args) {
        Map<String, Object> config = Map.of("bootstrap.servers", args[0], "isolation.level", "read_committed");
        try (KafkaConsumer<byte[], byte[]> consumer = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            List<TopicPartition> partitions = consumer.partitionsFor(args[1]).stream().map(p -> new TopicPartition(p.topic(), p.partition())).toList();
            consumer.assign(partitions);
            consumer.seekToBeginning(partitions);
            Map<TopicPartition, Long> ends = consumer.endOffsets(partitions);
            Base64.Encoder base64 = Base64.getEncoder();
            while (partitions.stream().anyMatch(p -> consumer.position(p) < ends.get(p))) {
                StringBuilder out = new StringBuilder();
                for (ConsumerRecord<byte[], byte[]> r : consumer.poll(Duration.ofMillis(200))) {
                    if (r.partition() != Utils.toPositive(Utils.murmur2(r.key())) % partitions.size()) {
                        throw new IllegalStateException("Java's producer would choose another partition for " + r);
                    }
                    out.append(base64.encodeToString(r.headers().lastHeader("shoal-id").value())).append(' ')
                        .append(base64.encodeToString(r.key())).append(' ').append(base64.encodeToString(r.value())).append('\n');
                }
                System.out.print(out);
            }
        }
    }
}
