import java.io.File;
import java.nio.ByteBuffer;
import java.util.*;
import org.apache.kafka.metadata.properties.*;
import org.apache.kafka.storage.internals.checkpoint.*;
import org.apache.kafka.storage.internals.log.*;

/** Kafka's readers of indexes and of the small files of a log directory. */
class LogFiles extends Reference {
    static final long BASE_OFFSET = 1000;

    static long[] probes(byte[] data) {
        return Arrays.stream(firstLine(data)).mapToLong(Long::parseLong).toArray();
    }

    static Object offsetIndex(byte[] data) throws Exception {
        try (var index = new OffsetIndex(file(body(data)), BASE_OFFSET)) {
            index.sanityCheck();
            var found = list(index.entries(), index.lastOffset());
            for (long probe : probes(data)) {
                var entry = index.lookup(probe);
                found.add(list(entry.offset, entry.position));
            }
            return found;
        }
    }

    static Object timeIndex(byte[] data) throws Exception {
        try (var index = new TimeIndex(file(body(data)), BASE_OFFSET, -1)) {
            index.sanityCheck();
            var found = list(index.entries(), index.lastEntry().offset);
            for (long probe : probes(data)) {
                var entry = index.lookup(probe);
                found.add(list(entry.timestamp, entry.offset));
            }
            return found;
        }
    }

    /** Limits the last stable offset of each entry to the offset after its marker. */
    static byte[] stableUpToMarkers(byte[] index) {
        var entries = ByteBuffer.wrap(index);
        for (int at = 0; at + 34 <= index.length; at += 34) {
            long marker = entries.getLong(at + 18);
            if (entries.getLong(at + 26) > marker) entries.putLong(at + 26, marker + 1);
        }
        return index;
    }

    static Object transactionIndex(byte[] data) throws Exception {
        try (var index = new TransactionIndex(BASE_OFFSET, file(stableUpToMarkers(body(data))))) {
            index.sanityCheck();
            var found = list();
            for (long probe : probes(data)) {
                var result = index.collectAbortedTxns(probe, probe + 5);
                found.add(list(map(result.abortedTransactions,
                    t -> list(t.producerId(), t.firstOffset(), t.lastOffset(), t.lastStableOffset())), result.isComplete));
            }
            return found;
        }
    }

    static Object leaderEpochs(byte[] data) throws Exception {
        var entries = new LeaderEpochCheckpointFile(file(data), new LogDirFailureChannel(1)).read();
        return map(entries, each -> list(each.epoch, each.startOffset));
    }

    static Object partitionMetadata(byte[] data) throws Exception {
        return new PartitionMetadataFile(file(data), new LogDirFailureChannel(1)).read().topicId().toString();
    }

    static Object metaProperties(byte[] data) throws Exception {
        var found = new MetaProperties.Builder(PropertiesUtils.readPropertiesFile(file(data).getPath())).build();
        return list(found.clusterId().orElse(null), found.nodeId().isPresent() ? found.nodeId().getAsInt() : null);
    }

    static Object directoryName(byte[] data) {
        var found = kafka.log.UnifiedLog.parseTopicPartitionName(new File(text(data)));
        return list(found.topic(), found.partition());
    }
}
