import static java.nio.charset.StandardCharsets.UTF_8;

import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.*;
import java.lang.reflect.*;
import java.nio.ByteBuffer;
import java.nio.file.*;
import java.security.KeyStore;
import java.util.*;
import java.util.function.Function;
import java.util.regex.Pattern;
import javax.security.auth.x500.X500Principal;
import org.apache.jute.BinaryInputArchive;
import org.apache.kafka.common.config.types.Password;
import org.apache.kafka.common.protocol.*;
import org.apache.kafka.common.record.*;
import org.apache.kafka.common.requests.RequestHeader;
import org.apache.kafka.common.security.JaasContext;
import org.apache.kafka.common.security.kerberos.*;
import org.apache.kafka.common.security.oauthbearer.internals.OAuthBearerClientInitialResponse;
import org.apache.kafka.common.security.plain.PlainAuthenticateCallback;
import org.apache.kafka.common.security.plain.internals.PlainSaslServer;
import org.apache.kafka.common.security.scram.internals.ScramMessages;
import org.apache.kafka.common.security.ssl.SslPrincipalMapper;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.coordinator.group.generated.ConsumerGroupMemberMetadataValue;
import org.apache.kafka.storage.internals.log.*;
import org.apache.zookeeper.MultiOperationRecord;

/** The parsers of Kafka, ZooKeeper and the JDK. Reads lines of "[CLASS.]METHOD BASE64" and writes [outcome, value] as JSON. */
public class Reference {
    /** For readers that need a file. The caller creates and deletes it. */
    static Path directory;

    public static void main(String[] arguments) throws Exception {
        directory = Path.of(arguments[0]);
        org.apache.log4j.LogManager.getLoggerRepository().setThreshold("OFF");
        var json = new ObjectMapper();
        var lines = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = lines.readLine()) != null; ) {
            var parts = line.split(" ", 2);
            var name = (parts[0].contains(".") ? parts[0] : "Reference." + parts[0]).split("\\.");
            Object data = Base64.getDecoder().decode(parts[1]), outcome;
            try {
                outcome = list("accepted", Class.forName(name[0]).getDeclaredMethod(name[1], byte[].class).invoke(null, data));
            } catch (InvocationTargetException error) {
                outcome = list("rejected", error.getCause() + " / " + error.getCause().getCause());
            }
            System.out.write(json.writeValueAsBytes(outcome));
            System.out.println();
        }
    }

    static List<Object> list(Object... items) {
        return new ArrayList<>(Arrays.asList(items));
    }

    static <T, R> List<R> map(Collection<T> items, Function<T, R> function) {
        return items.stream().map(function).toList();
    }

    static File file(byte[] data) throws IOException {
        return file("input", data);
    }

    static File file(String name, byte[] data) throws IOException {
        Files.deleteIfExists(directory.resolve(name));
        return Files.write(directory.resolve(name), data).toFile();
    }

    static String text(byte[] data) {
        return new String(data, UTF_8);
    }

    static String[] firstLine(byte[] data) {
        return text(data).split("\n", 2)[0].split(" ");
    }

    static byte[] body(byte[] data) {
        return Arrays.copyOfRange(data, text(data).indexOf('\n') + 1, data.length);
    }

    static Object records(byte[] data) {
        var found = list();
        for (var batch : MemoryRecords.readableRecords(ByteBuffer.wrap(data)).batches()) {
            batch.ensureValid();
            for (var each : batch) {
                var headers = list();
                for (var header : each.headers()) headers.add(list(header.key(), header.value()));
                found.add(list(each.offset(), each.timestamp(), Utils.toNullableArray(each.key()),
                    Utils.toNullableArray(each.value()), headers));
            }
        }
        return found;
    }

    static Object validate(byte[] data) {
        data[22] &= ~8; // LogAppendTime would hide the timestamp deltas
        var batch = (DefaultRecordBatch) MemoryRecords.readableRecords(ByteBuffer.wrap(data)).firstBatch();
        var deltas = new LongSummaryStatistics();
        boolean inSequence = true, nullKeys = false;
        for (var each : batch) {
            inSequence &= each.offset() == batch.baseOffset() + deltas.getCount();
            nullKeys |= !each.hasKey();
            deltas.accept(each.timestamp() - batch.baseTimestamp());
        }
        if (deltas.getCount() == 0) deltas.accept(0);
        return list(deltas.getMax(), deltas.getMin(), inSequence, nullKeys);
    }

    static Object snapshot(byte[] data) throws Exception {
        var found = list();
        for (var each : ProducerStateManager.readSnapshot(file(data))) {
            var first = each.currentTxnFirstOffset();
            found.add(list(each.producerId(), each.producerEpoch(), each.lastSeq(), each.lastDataOffset(),
                first.isPresent() ? first.getAsLong() : null));
        }
        return found;
    }

    static Object checkpoint(byte[] data) throws Exception {
        var checkpoint = new kafka.server.checkpoints.OffsetCheckpointFile(file(data), new LogDirFailureChannel(1));
        return scala.jdk.javaapi.CollectionConverters.asJava(checkpoint.read());
    }

    static Class<?> messageClass(String name) throws Exception {
        for (var place : List.of("org.apache.kafka.common.message.%sData", "org.apache.kafka.common.message.%s",
                "org.apache.kafka.coordinator.group.generated.%s", "org.apache.kafka.coordinator.transaction.generated.%s")) {
            try {
                return Class.forName(String.format(place, name));
            } catch (ClassNotFoundException elsewhere) {
                continue;
            }
        }
        throw new ClassNotFoundException(name);
    }

    static Object message(byte[] data) throws Exception {
        var line = firstLine(data);
        var message = (Message) messageClass(line[0]).getConstructor().newInstance();
        short version = Short.parseShort(line[1]);
        if (version > message.highestSupportedVersion()) throw new Exception("version is newer than this Kafka");
        var buffer = ByteBuffer.wrap(body(data));
        message.read(new ByteBufferAccessor(buffer) {
            /** Kafka would read a count above 2^31 as none, and go on with the bytes after it. */
            @Override
            public int readUnsignedVarint() {
                int value = super.readUnsignedVarint();
                if (value < 0) throw new ArithmeticException("varint overflows int32");
                return value;
            }
        }, version);
        if (message instanceof ConsumerGroupMemberMetadataValue member && member.classicMemberMetadata() == null) {
            member.setClassicMemberMetadata(new ConsumerGroupMemberMetadataValue.ClassicMemberMetadata());
        }
        return list(buffer.position(), Utils.toArray(MessageUtil.toByteBuffer(message, version)));
    }

    static Object header(byte[] data) {
        var buffer = ByteBuffer.wrap(data);
        var header = RequestHeader.parse(buffer);
        return list(header.apiKey().id, header.apiVersion(), header.correlationId(), header.clientId(), buffer.position());
    }

    static Object jute(byte[] data) throws Exception {
        var name = firstLine(data)[0];
        var request = name.equals("Multi") ? new MultiOperationRecord()
            : (org.apache.jute.Record) Class.forName("org.apache.zookeeper.proto." + name).getConstructor().newInstance();
        request.deserialize(BinaryInputArchive.getArchive(new ByteArrayInputStream(body(data))), "request");
        return leaves(request, list());
    }

    static List<Object> leaves(Object value, List<Object> found) throws Exception {
        if (value instanceof Iterable) {
            for (var each : (Iterable<?>) value) leaves(each, found);
        } else if (value instanceof org.apache.zookeeper.Op) {
            leaves(((org.apache.zookeeper.Op) value).toRequestRecord(), found);
        } else if (value instanceof org.apache.jute.Record) {
            for (var field : value.getClass().getDeclaredFields()) {
                field.setAccessible(true);
                leaves(field.get(value), found);
            }
        } else if (value != null && !value.equals("")) {
            found.add(value);
        }
        return found;
    }

    static Object name(byte[] data) {
        return new X500Principal(data).getName();
    }

    static Object keyStore(byte[] data) throws Exception {
        var store = KeyStore.getInstance("JKS");
        var password = "secret".toCharArray();
        store.load(new ByteArrayInputStream(data), password);
        byte[] key = null;
        List<Object> chain = list(), trusted = list();
        for (var alias : new TreeSet<>(Collections.list(store.aliases()))) {
            if (store.isKeyEntry(alias)) {
                key = store.getKey(alias, password).getEncoded();
                for (var each : store.getCertificateChain(alias)) chain.add(each.getEncoded());
            }
            // As for a trust manager: of a key entry, its own certificate.
            if (store.getCertificate(alias) != null) trusted.add(store.getCertificate(alias).getEncoded());
        }
        return list(key, chain, trusted);
    }

    static Object properties(byte[] data) throws Exception {
        var found = new Properties();
        found.load(new StringReader(text(data)));
        return found;
    }

    static Object number(byte[] data) {
        double value = Double.parseDouble(text(data));
        return Double.isNaN(value) ? "NaN" : ByteBuffer.allocate(8).putDouble(value).array();
    }

    static Object jaas(byte[] data) {
        var context = JaasContext.loadClientContext(Map.of("sasl.jaas.config", new Password(text(data))));
        var entry = context.configurationEntries().get(0);
        if (entry.getOptions().containsKey(null)) throw new IllegalArgumentException("an option has no name");
        return list(entry.getLoginModuleName(), entry.getControlFlag().toString().split(" ")[1], entry.getOptions());
    }

    static Object plain(byte[] data) throws Exception {
        var server = new PlainSaslServer(callbacks -> {
            var check = (PlainAuthenticateCallback) callbacks[1];
            check.authenticated(new String(check.password()).equals("secret"));
        });
        server.evaluateResponse(data);
        return server.getAuthorizationID();
    }

    static Object scram(byte[] data) throws Exception {
        var bytes = Arrays.copyOfRange(data, 1, data.length);
        switch (data[0]) {
            case 0:
                var first = new ScramMessages.ClientFirstMessage(bytes);
                return list(first.saslName(), first.nonce());
            case 1:
                var challenge = new ScramMessages.ServerFirstMessage(bytes);
                return list(challenge.nonce(), challenge.salt());
            case 2:
                var last = new ScramMessages.ClientFinalMessage(bytes);
                return list(last.nonce(), last.channelBinding(), last.proof());
            default:
                return list(new ScramMessages.ServerFinalMessage(bytes).serverSignature());
        }
    }

    static Object oauthbearer(byte[] data) throws Exception {
        var found = new OAuthBearerClientInitialResponse(data);
        return list(found.authorizationId(), found.tokenValue(), found.extensions().map());
    }

    static Object sslRules(byte[] data) throws Exception {
        return SslPrincipalMapper.fromRules(text(data)).getName("CN=Alice,OU=sre");
    }

    static Object kerberosRule(byte[] data) throws Exception {
        var namer = KerberosShortNamer.fromUnparsedRules("EXAMPLE", List.of(text(data)));
        return namer.shortName(KerberosName.parse("Kafka/host@EXAMPLE"));
    }

    static Object topicPattern(byte[] data) {
        return Arrays.stream(firstLine(data)).filter(Pattern.compile(text(body(data))).asMatchPredicate()).toArray();
    }
}
