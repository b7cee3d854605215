// franz-go's pkg/sr against the empty registry at REGISTRY_URL. tests/clients/test_registry_clients.py runs it.
package registry

import (
	"context"
	"errors"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/hamba/avro/v2"
	"github.com/twmb/franz-go/pkg/sr"
)

var ctx = context.Background()

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func client() *sr.Client { return must(sr.NewClient(sr.URLs(os.Getenv("REGISTRY_URL")))) }

func equal(t *testing.T, got, want any) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("got %#v, want %#v", got, want)
	}
}

// The registry's error code, or the error's text if it has none.
func code(_ any, err error) any {
	var refusal *sr.ResponseError
	if errors.As(err, &refusal) {
		return refusal.ErrorCode
	}
	return fmt.Sprint(err)
}

type format struct {
	kind                              sr.SchemaType
	name, shared, first, second, last string // `last` is not compatible with `second`
}

const (
	avroOrder  = `{"type":"record","name":"Order","fields":[{"name":"price","type":"shop.Money"}%s]}`
	protoOrder = `syntax = "proto3"; import "money.proto"; message Order { shop.Money price = 1; %s }`
	jsonOrder  = `{"type":"object","additionalProperties":false,"properties":{"price":{"$ref":"money.json"}%s}}`
)

var formats = []format{
	{sr.TypeAvro, "shop.Money", `{"type":"record","name":"shop.Money","fields":[{"name":"cents","type":"long"}]}`,
		fmt.Sprintf(avroOrder, ""), fmt.Sprintf(avroOrder, `,{"name":"note","type":"string","default":"none"}`),
		fmt.Sprintf(avroOrder, `,{"name":"note","type":"int"}`)},
	{sr.TypeProtobuf, "money.proto", `syntax = "proto3"; package shop; message Money { int64 cents = 1; }`,
		fmt.Sprintf(protoOrder, ""), fmt.Sprintf(protoOrder, "string note = 2;"), fmt.Sprintf(protoOrder, "int32 note = 2;")},
	{sr.TypeJSON, "money.json", `{"type":"object","properties":{"cents":{"type":"integer"}}}`,
		fmt.Sprintf(jsonOrder, ""), fmt.Sprintf(jsonOrder, `,"note":{"type":"string"}`),
		fmt.Sprintf(jsonOrder, `,"note":{"type":"integer"}`)},
}

// Registers the shared schema, and returns a function that makes schemas which refer to it.
func (f format) referring(c *sr.Client, subject string) func(string) sr.Schema {
	shared := must(c.CreateSchema(ctx, subject, sr.Schema{Schema: f.shared, Type: f.kind}))
	references := []sr.SchemaReference{{Name: f.name, Subject: subject, Version: shared.Version}}
	return func(text string) sr.Schema { return sr.Schema{Schema: text, Type: f.kind, References: references} }
}

func TestEvolutionWithReferences(t *testing.T) {
	for _, f := range formats {
		t.Run(f.kind.String(), func(t *testing.T) {
			c, subject, shared := client(), "go/"+f.kind.String()+"-value", "go/"+f.name
			schema := f.referring(c, shared)
			first := must(c.CreateSchema(ctx, subject, schema(f.first)))
			equal(t, must(c.CheckCompatibility(ctx, subject, -1, schema(f.second))).Is, true)
			second := must(c.CreateSchema(ctx, subject, schema(f.second)))
			equal(t, []int{first.Version, second.Version}, []int{1, 2})
			equal(t, must(c.CreateSchema(ctx, subject, schema(f.first))).ID, first.ID)
			equal(t, must(c.LookupSchema(ctx, subject, schema(f.second))).ID, second.ID)

			verdict := must(c.CheckCompatibility(sr.WithParams(ctx, sr.Verbose), subject, -2, schema(f.last)))
			equal(t, []bool{verdict.Is, len(verdict.Messages) > 0}, []bool{false, true})
			equal(t, code(c.CreateSchema(ctx, subject, schema(f.last))), 40901)
			equal(t, code(c.CreateSchema(ctx, subject, schema("{"))), 42201)

			stored := must(c.SchemaByID(ctx, second.ID))
			equal(t, []any{stored.Type, stored.References}, []any{f.kind, schema("").References})
			equal(t, must(c.SchemaByVersion(ctx, subject, -1)).Schema, stored)
			equal(t, must(c.SchemaTextByID(ctx, second.ID)), stored.Schema)
			equal(t, must(c.SchemaTextByVersion(ctx, subject, 2)), stored.Schema)
			equal(t, must(c.SubjectsByID(ctx, second.ID)), []string{subject})
			equal(t, must(c.SchemaVersionsByID(ctx, second.ID)), []sr.SubjectVersion{{Subject: subject, Version: 2}})
			equal(t, len(must(c.Schemas(ctx, subject))), 2)
			equal(t, len(must(c.AllSchemas(sr.WithParams(ctx, sr.SubjectPrefix(subject))))), 2)
			equal(t, len(must(c.SchemaReferences(ctx, shared, 1))), 2)

			equal(t, code(nil, c.DeleteSchema(ctx, shared, 1, sr.SoftDelete)), 42206)
			equal(t, c.DeleteSchema(ctx, subject, 1, sr.SoftDelete), nil)
			equal(t, must(c.SubjectVersions(ctx, subject)), []int{2})
			equal(t, must(c.SubjectVersions(sr.WithParams(ctx, sr.ShowDeleted), subject)), []int{1, 2})
			must(c.DeleteSubject(ctx, subject, sr.SoftDelete))
			equal(t, must(c.DeleteSubject(ctx, subject, sr.HardDelete)), []int{1, 2})
			equal(t, code(c.SchemaByID(ctx, second.ID)), 40403)
			equal(t, slices.Contains(must(c.Subjects(ctx)), subject), false)
		})
	}
}

func TestAnOldRecordIsReadWithTheLatestSchema(t *testing.T) {
	type money struct {
		Cents int64 `avro:"cents"`
	}
	type order struct {
		Price money  `avro:"price"`
		Note  string `avro:"note"`
	}
	c, f := client(), formats[0]
	schema := f.referring(c, "go-money")
	parsed := func(s sr.Schema) avro.Schema {
		names := &avro.SchemaCache{}
		for _, each := range s.References {
			must(avro.ParseWithCache(must(c.SchemaTextByVersion(ctx, each.Subject, each.Version)), "", names))
		}
		return must(avro.ParseWithCache(s.Schema, "", names))
	}
	first := must(c.CreateSchema(ctx, "go-orders-value", schema(f.first)))
	var serde sr.Serde
	serde.Register(first.ID, order{}, sr.EncodeFn(func(v any) ([]byte, error) { return avro.Marshal(parsed(first.Schema), v) }))
	data := must(serde.Encode(order{Price: money{1<<62 + 1}}))
	must(c.CreateSchema(ctx, "go-orders-value", schema(f.second)))

	id, payload, err := serde.DecodeID(data)
	equal(t, err, nil)
	writer, reader := parsed(must(c.SchemaByID(ctx, id))), parsed(must(c.SchemaByVersion(ctx, "go-orders-value", -1)).Schema)
	var read order
	equal(t, avro.Unmarshal(must(avro.NewSchemaCompatibility().Resolve(reader, writer)), payload, &read), nil)
	equal(t, read, order{money{1<<62 + 1}, "none"})
}

func TestLevelsModesAndContexts(t *testing.T) {
	c, subject, text := client(), "go-settings", sr.Schema{Schema: `"string"`}
	kinds := fmt.Sprint(must(c.SupportedTypes(ctx)))
	for _, f := range formats {
		equal(t, strings.Contains(kinds, f.kind.String()), true)
	}
	equal(t, c.Compatibility(ctx)[0].Level, sr.CompatBackward)
	equal(t, code(nil, c.Compatibility(ctx, subject)[0].Err), 40408)
	set := c.SetCompatibility(ctx, sr.SetCompatibility{Level: sr.CompatFullTransitive}, subject)[0]
	equal(t, []any{set.Err, set.Level}, []any{nil, sr.CompatFullTransitive})
	equal(t, c.Compatibility(ctx, subject)[0].Level, sr.CompatFullTransitive)
	equal(t, c.ResetCompatibility(ctx, subject)[0].Err, nil)
	equal(t, c.Compatibility(sr.WithParams(ctx, sr.DefaultToGlobal), subject)[0].Level, sr.CompatBackward)

	equal(t, c.SetMode(ctx, sr.ModeImport, subject)[0].Err, nil)
	imported := must(c.CreateSchemaWithIDAndVersion(ctx, subject, text, 5000, 7))
	equal(t, []int{imported.ID, imported.Version}, []int{5000, 7})
	equal(t, c.SetMode(ctx, sr.ModeReadOnly, subject)[0].Err, nil)
	equal(t, c.Mode(ctx, subject)[0].Mode, sr.ModeReadOnly)
	equal(t, code(c.CreateSchema(ctx, subject, sr.Schema{Schema: `"bytes"`})), 42205)
	equal(t, c.ResetMode(ctx, subject)[0].Err, nil)

	elsewhere := must(c.CreateSchema(ctx, ":.eu:"+subject, text))
	equal(t, []any{elsewhere.Subject, elsewhere.ID, elsewhere.Version}, []any{":.eu:" + subject, 1, 1})
}
