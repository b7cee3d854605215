package programs;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility;

/**
 * Java Avro's opinion of pairs of schemas. Each line of input has `reader`, `writer` and their common `references`.
 * Each line of output has the two printed texts (null for an invalid schema) and the verdict.
 */
public class AvroVerdicts {
    public static void main(String[] arguments) throws Exception {
        ObjectMapper mapper = new ObjectMapper();
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        PrintStream output = new PrintStream(System.out, false, StandardCharsets.UTF_8);
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            JsonNode pair = mapper.readTree(line);
            ObjectNode result = mapper.createObjectNode();
            Schema reader = parse(pair, "reader", result);
            Schema writer = parse(pair, "writer", result);
            result.put("compatible", reader != null && writer != null && reads(reader, writer));
            output.println(result);
        }
        output.flush();
    }

    @SuppressWarnings("deprecation")
    private static Schema parse(JsonNode pair, String side, ObjectNode result) {
        Schema.Parser parser = new Schema.Parser().setValidateDefaults(false);
        try {
            for (JsonNode reference : pair.get("references")) {
                parser.parse(reference.asText());
            }
            List<Schema> referenced = new ArrayList<>(parser.getTypes().values());
            Schema schema = parser.parse(pair.get(side).asText());
            result.put(side, schema.toString(referenced, false));
            return schema;
        } catch (RuntimeException invalid) {
            result.putNull(side);
            return null;
        }
    }

    private static boolean reads(Schema reader, Schema writer) {
        try {
            return SchemaCompatibility.checkReaderWriterCompatibility(reader, writer).getType()
                    == SchemaCompatibility.SchemaCompatibilityType.COMPATIBLE;
        } catch (org.apache.avro.AvroRuntimeException ambiguousField) {
            return false;
        }
    }
}
