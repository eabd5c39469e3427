// Package kinds is the table of the kinds of resources. The admin API, manifests, exports, backups and the command line
// read what they need to know about a kind from its row. CONTRIBUTING.md has the steps that add one.
package kinds

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"weida/broker/control"
	"weida/internal/lists"
)

// Row describes one kind.
type Row struct {
	Kind control.Kind
	// Noun is the plural for sentences.
	Noun string
	// Create is the command that creates one, if there is a shorter way than a manifest.
	Create string
	// ApplyOrder sorts the manifests of an export, so that each comes after those that it names. It is 0 for a kind that
	// has no manifests.
	ApplyOrder int
	// RestoredLast makes a restore create the resources after it has loaded all messages.
	RestoredLast bool
	// Placed says that a resource runs on nodes. Its deletion then takes time, and any other is deleted at once.
	Placed bool
	// HasSetter says that a resource can move messages on behalf of the client in its status.setBy.
	HasSetter bool
	// Rule says that a resource is a rule which every node applies. It has no live state, and the answer to its change
	// waits for the other nodes.
	Rule bool
	// SecretSpec keeps the spec out of the audit log.
	SecretSpec bool
	// columns is nil if cmd/weida has functions that show the kind.
	columns func(resource []byte) []Column
}

// Column is one value that a table shows of a resource.
type Column struct{ Heading, Value string }

// All has the kinds in the order in which they are listed, backed up and restored.
var All = []Row{
	{Kind: control.KindPool, Noun: "pools", Create: "create pool NAME", ApplyOrder: 18, Placed: true},
	{
		Kind: control.KindQueue, Noun: "queues", Create: "create queue NAME",
		ApplyOrder: 20, Placed: true, HasSetter: true,
	},
	{
		Kind: control.KindExchange, Noun: "exchanges",
		Create: "create exchange NAME --type TYPE", ApplyOrder: 30, HasSetter: true, Rule: true,
		columns: decoding(func(e *control.Exchange) []Column {
			return []Column{{"TYPE", string(e.Spec.Type)}, {"BINDINGS", fmt.Sprint(e.Status.Bindings)}}
		}),
	},
	{
		Kind: control.KindConnector, Noun: "connectors", ApplyOrder: 50,
		RestoredLast: true, Placed: true, HasSetter: true, SecretSpec: true,
	},
	{
		Kind: control.KindClient, Noun: "clients", Create: "client add NAME",
		ApplyOrder: 10,
	},
	{
		Kind: control.KindQueueDefaults, Noun: "queue defaults", ApplyOrder: 40, Rule: true,
		columns: decoding(func(d *control.QueueDefaults) []Column { return []Column{{"MATCH", d.Spec.Match}} }),
	},
	{
		Kind: control.KindQuota, Noun: "quotas", Create: "create quota NAME --match PREFIX*",
		ApplyOrder: 60, RestoredLast: true, Rule: true,
	},
	{
		Kind: control.KindIssuer, Noun: "issuers", ApplyOrder: 15, Rule: true,
		columns: decoding(func(i *control.Issuer) []Column {
			return []Column{{"URL", i.Spec.URL}, {"AUDIENCE", i.Spec.Audience}, {"RULES", fmt.Sprint(len(i.Spec.Rules))}}
		}),
	},
	{
		Kind: control.KindDefinition, Noun: "definitions", ApplyOrder: 17, Rule: true,
		columns: decoding(func(d *control.Definition) []Column {
			return []Column{{"TYPE", d.Spec.Type}, {"VIRTUAL HOST", d.Spec.VirtualHost}}
		}),
	},
	{Kind: control.KindNode, Noun: "nodes", Create: "node add NAME"},
}

// Applied has the rows of All that have manifests.
var Applied = slices.DeleteFunc(slices.Clone(All), func(r Row) bool { return !r.HasManifests() })

// Of returns the row of a kind. It is the zero Row for a kind that this build does not know.
func Of(kind control.Kind) Row {
	return lists.First(All, func(r Row) bool { return r.Kind == kind })
}

// Texts returns one text for each row, such as its Word.
func Texts(rows []Row, text func(Row) string) []string {
	return lists.Map(rows, text)
}

// Name returns the kind as manifests write it, such as Queue.
func (r Row) Name() string { return string(r.Kind) }

// Word returns the kind as the command line writes it, such as queue.
func (r Row) Word() string { return strings.ToLower(r.Name()) }

// Plural returns the kind as paths write it, such as queues.
func (r Row) Plural() string { return strings.TrimSuffix(r.Word(), "s") + "s" }

// HasManifests reports whether apply, delete, export and backup take the kind.
func (r Row) HasManifests() bool { return r.ApplyOrder > 0 }

// Columns returns what `weida get` and `weida describe` show of a resource's JSON.
func Columns(kind control.Kind, resource []byte) []Column {
	if columns := Of(kind).columns; columns != nil {
		return columns(resource)
	}
	return nil
}

func decoding[Resource any](of func(*Resource) []Column) func([]byte) []Column {
	return func(encoded []byte) []Column {
		resource := new(Resource)
		_ = json.Unmarshal(encoded, resource) // a field that a later version has changed stays empty
		return of(resource)
	}
}
