"""confluent-kafka's serializers and client, unchanged, with schema evolution and references."""

import json
import re
import struct

import pytest
from confluent_kafka import schema_registry as sr
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

from tests.support.paths import ROOT
from tests.support.registry import avro, running_registry

Field = descriptor_pb2.FieldDescriptorProto


@pytest.fixture
def client(registry):
    """Makes clients, each with an empty cache."""
    made = []

    def make():
        made.append(sr.SchemaRegistryClient({"url": registry.url, "max.retries": 0}))
        return made[-1]

    yield make
    for each in made:
        each.__exit__(None, None, None)


def value_of(topic, headers=None):
    return SerializationContext(topic, MessageField.VALUE, headers)


def assert_incompatible(serialize):
    with pytest.raises(sr.SchemaRegistryError) as raised:
        serialize()
    assert (raised.value.http_status_code, raised.value.error_code) == (409, 40901)


def test_avro(client, registry):
    client().register_schema("address", sr.Schema(json.dumps(avro("Address", "zip")), "AVRO"))

    def schema(*more):
        text = json.dumps(avro("Person", {"name": "home", "type": "Address"}, *more))
        return sr.Schema(text, "AVRO", [sr.SchemaReference("Address", "address", 1)])

    context, person = value_of("people"), {"home": {"zip": 7}}
    old = AvroSerializer(client(), schema())(person, context)
    new = AvroSerializer(client(), schema("age"))(person | {"age": 30}, context)
    assert [AvroDeserializer(client())(each, context) for each in (old, new)] == [person, person | {"age": 30}]
    assert AvroDeserializer(client(), schema("age"))(old, context) == person | {"age": 0}
    assert AvroSerializer(client(), schema(), conf={"auto.register.schemas": False})(person, context) == old
    latest = AvroSerializer(client(), None, conf={"auto.register.schemas": False, "use.latest.version": True})
    assert latest(person | {"age": 30}, context) == new
    assert struct.unpack(">bI", new[:5]) == (0, registry.get("/subjects/people-value/versions/2")["id"])
    required = AvroSerializer(client(), schema({"name": "name", "type": "string"}))
    assert_incompatible(lambda: required(person | {"name": "x"}, context))


def test_a_guid_in_a_header(client):
    context = value_of("headers", [])
    conf = {"schema.id.serializer": sr.header_schema_id_serializer}
    data = AvroSerializer(client(), '"string"', conf=conf)("no prefix", context)
    assert (data, [name for name, _ in context.headers]) == (b"\x12no prefix", ["__value_schema_id"])
    assert AvroDeserializer(client())(data, context) == "no prefix"


def test_json_schema(client, registry):
    client().register_schema("price", sr.Schema('{"type": "number", "minimum": 0}', "JSON"))

    def schema(**more):
        properties = {"price": {"$ref": "price.json"}, **more}
        text = json.dumps({"title": "Item", "type": "object", "properties": properties, "additionalProperties": False})
        return sr.Schema(text, "JSON", [sr.SchemaReference("price.json", "price", 1)])

    context, items = value_of("items"), [{"price": 1.5}, {"price": 2, "name": "x"}]
    old = JSONSerializer(schema(), client())(items[0], context)
    new = JSONSerializer(schema(name={"type": "string"}), client())(items[1], context)
    deserialize = JSONDeserializer(None, schema_registry_client=client())
    assert [deserialize(each, context) for each in (old, new)] == items
    assert JSONSerializer(schema(), client(), conf={"auto.register.schemas": False})(items[0], context) == old
    assert registry.get("/subjects/items-value/versions") == [1, 2]
    assert_incompatible(lambda: JSONSerializer(schema(name={"type": "integer"}), client())(items[0], context))


def order_class(**more):
    """The message `shop.Order`, which imports `money.proto`. `more` has the types of further fields."""
    pool = descriptor_pool.DescriptorPool()
    money = descriptor_pb2.FileDescriptorProto(name="money.proto", package="shop", syntax="proto3")
    money.message_type.add(name="Money").field.add(name="cents", number=1, type=Field.TYPE_INT64)
    order = descriptor_pb2.FileDescriptorProto(name="order.proto", package="shop", syntax="proto3")
    order.dependency.append("money.proto")
    fields = order.message_type.add(name="Order").field
    fields.add(name="total", number=1, type=Field.TYPE_MESSAGE, type_name=".shop.Money")
    for number, (name, kind) in enumerate(more.items(), 2):
        fields.add(name=name, number=number, type=kind)
    for file in (money, order):
        for field in file.message_type[0].field:
            field.label = Field.LABEL_OPTIONAL
        pool.Add(file)
    return message_factory.GetMessageClass(pool.FindMessageTypeByName("shop.Order"))


def test_protobuf(client, registry):
    context, first, second = value_of("orders"), order_class(), order_class(note=Field.TYPE_STRING)
    old = ProtobufSerializer(first, client())(first(total={"cents": 5}), context)
    new = ProtobufSerializer(second, client())(second(total={"cents": 6}, note="x"), context)
    deserialize = ProtobufDeserializer(second, schema_registry_client=client())
    assert [deserialize(each, context) for each in (old, new)] == [
        second(total={"cents": 5}),
        second(total={"cents": 6}, note="x"),
    ]
    looking_up = ProtobufSerializer(first, client(), {"auto.register.schemas": False})
    assert looking_up(first(total={"cents": 5}), context) == old
    stored = registry.get("/subjects/orders-value/versions/2")
    assert "string note = 2;" in stored["schema"]
    assert stored["references"] == [{"name": "money.proto", "subject": "money.proto", "version": 1}]
    third = order_class(note=Field.TYPE_DOUBLE)
    assert_incompatible(lambda: ProtobufSerializer(third, client())(third(), context))


def test_the_clients_administration(client):
    admin, schema = client(), sr.Schema('"int"', "AVRO")
    registered = admin.register_schema_full_response("a/b", schema)
    assert client().lookup_schema("a/b", schema).schema_id == registered.schema_id
    assert client().get_schema_by_guid(registered.guid).schema_str == '"int"'
    admin.set_compatibility("a/b", "FULL")
    assert admin.get_compatibility("a/b") == "FULL"
    assert not admin.test_compatibility("a/b", sr.Schema('"long"', "AVRO"))
    assert "a/b" in admin.get_subjects()
    assert admin.delete_subject("a/b") == [1]
    assert "a/b" not in admin.get_subjects()


def test_the_first_steps_of_the_page(cluster, topic, tmp_path, capsys):
    page = (ROOT / "docs" / "registry" / "README.md").read_text(encoding="utf-8")
    command, code = (re.search(rf"```{kind}\n(.*?)```", page, re.DOTALL)[1] for kind in ("sh", "python"))
    flags = command.replace("localhost:9092", cluster.bootstrap).replace("8081", "0").split()[2:]
    with running_registry(cluster.bootstrap, tmp_path, *flags, f"--topic={topic}") as registry:
        exec(code.replace("http://127.0.0.1:8081", registry.url), {})
    assert capsys.readouterr().out == "1\n"
