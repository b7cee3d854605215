// The kafkajs registry client against the registry at REGISTRY_URL. tests/clients/test_registry_clients.py runs it.

const assert = require("node:assert/strict");
const { test } = require("node:test");
const { COMPATIBILITY, SchemaRegistry, SchemaType } = require("@kafkajs/confluent-schema-registry");

// Each has an empty cache, so it must ask the registry.
const client = (options) => new SchemaRegistry({ host: process.env.REGISTRY_URL }, options);
const plain = (value) => JSON.parse(JSON.stringify(value));

const avro = (...more) => JSON.stringify({ type: "record", name: "Order", namespace: "shop", fields: [{ name: "price", type: "shop.Money" }, ...more] });
const proto = (more) => `syntax = "proto3"; package shop; import "money.proto"; message Order { Money price = 1; ${more} }`;
const MONEY = "https://example.com/money.json";
const json = (more) => JSON.stringify({ type: "object", additionalProperties: false, properties: { price: { $ref: MONEY }, ...more } });

const FORMATS = [
  {
    type: SchemaType.AVRO, name: "shop.Money",
    shared: JSON.stringify({ type: "record", name: "Money", namespace: "shop", fields: [{ name: "cents", type: "int" }] }),
    versions: [avro(), avro({ name: "note", type: "string", default: "none" }), avro({ name: "note", type: "int" })],
  },
  {
    type: SchemaType.PROTOBUF, name: "money.proto",
    shared: 'syntax = "proto3"; package shop; message Money { int32 cents = 1; }',
    versions: [proto(""), proto("string note = 2;"), proto("int32 note = 2;")],
  },
  {
    type: SchemaType.JSON, name: MONEY,
    shared: JSON.stringify({ $id: MONEY, type: "object", properties: { cents: { type: "integer" } } }),
    versions: [json(), json({ note: { type: "string" } }), json({ note: { type: "integer" } })],
  },
];

for (const { type, name, shared, versions } of FORMATS) {
  test(`${type} evolves with a reference`, async () => {
    const subject = `node-${type}-value`;
    await client().register({ type, schema: shared }, { subject: `node-${type}-money` });
    const references = [{ name, subject: `node-${type}-money`, version: 1 }];
    const [first, second, incompatible] = versions.map((schema) => ({ type, schema, references }));
    const ids = [(await client().register(first, { subject })).id, (await client().register(second, { subject })).id];
    assert.notEqual(ids[0], ids[1]);
    await assert.rejects(client().register(incompatible, { subject }), (error) => error.status === 409);
    assert.equal((await client().register(first, { subject })).id, ids[0]);
    assert.equal(await client().getRegistryId(subject, 1), ids[0]);
    assert.equal(await client().getLatestSchemaId(subject), ids[1]);

    const values = [{ price: { cents: 5 } }, { price: { cents: 7 }, note: "gift" }];
    for (const [index, value] of values.entries()) {
      assert.deepEqual(plain(await client().decode(await client().encode(ids[index], value))), value);
    }
    await assert.rejects(client().encode(ids[1], { price: { cents: "many" } }), /invalid/i);
  });
}

test("an old Avro record is read with the latest schema, under the client's own level", async () => {
  const record = (...fields) => ({ type: "record", name: "Click", namespace: "web", fields: [{ name: "id", type: "int" }, ...fields] });
  const [first, second] = [record(), record({ name: "page", type: "string", default: "/" })];
  const options = { compatibility: COMPATIBILITY.FULL };
  const { id } = await client().register(first, options);
  await client().register(second, options);
  await assert.rejects(client().register(second), /Compatibility does not match/);
  assert.equal(await client().getRegistryIdBySchema("web.Click", first), id);
  await assert.rejects(client().getRegistryIdBySchema("web.Missing", first), { name: "ConfluentSchemaRegistryError" });

  const readerSchema = await client().getSchema(await client().getLatestSchemaId("web.Click"));
  const read = await client().decode(await client().encode(id, { id: 3 }), { [SchemaType.AVRO]: { readerSchema } });
  assert.deepEqual(plain(read), { id: 3, page: "/" });
});
