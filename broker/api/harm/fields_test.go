package harm

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/control/kinds"
)

// effect says whether a field can destroy or weaken. Either it has an example of that, or a reason why it cannot.
type effect struct {
	// specs are applied one after the other. Only the last is judged.
	specs []string
	kind  status.HarmKind
	why   string
}

func can(kind status.HarmKind, specs ...string) effect { return effect{specs: specs, kind: kind} }

func cannot(why string) effect { return effect{why: why} }

var (
	refuses   = cannot("its sender is refused, and knows that")
	fixed     = cannot("it cannot be changed")
	record    = cannot("it is a record for AMQP or RabbitMQ's API")
	later     = cannot("it changes only when a message is delivered")
	waits     = cannot("dead letters wait until their new route takes them")
	named     = cannot("a connector must state it, so it changes only by name")
	byEffect  = cannot("what it does to each queue and exchange is judged in their fields")
	endsLogin = cannot("it can end logins, and brings back none that was revoked")
)

func delivery(fields string) string { return `{"delivery":{` + fields + `}}` }

const (
	key   = `"sha256:1111111111111111111111111111111111111111111111111111111111111111"`
	other = `"sha256:2222222222222222222222222222222222222222222222222222222222222222"`
	hash  = `"pbkdf2-sha512$220000$AAAAAAAAAAAAAAAAAAAAAA$AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"`
	// rights are what the client x needs for the routes that testCluster gives it.
	rights = `"publish":["*"],"consume":["*"],"admin":["*"]`
	all    = `{` + rights + `,"exchanges":{` + rights + `}}`
	source = `{"protocol":"file","direction":"source","address":"a","queue":"q","evidence":"e","loss":"l","policy":`
)

// without returns the spec all, less its nth list with a name.
func without(list string, nth int) string {
	parts := strings.SplitAfter(all, `"`+list+`":`)
	parts[nth] = strings.Replace(parts[nth], `["*"]`, `[]`, 1)
	return strings.Join(parts, "")
}

// effects has every field of every kind. A path stands for all below it only if it ends with a dot.
var effects = map[control.Kind]map[string]effect{
	control.KindQueue: {
		"replicas":                      can(status.HarmCopies, `{"replicas":3}`, `{"replicas":1}`),
		"durability":                    can(status.HarmCopies, `{}`, `{"durability":"written"}`),
		"limits.messages":               refuses,
		"limits.bytes":                  refuses,
		"limits.messageBytes":           refuses,
		"limits.groupMessages":          refuses,
		"placement.nodes":               cannot("a replica leaves only once its successor has caught up"),
		"placement.preferredLeader":     cannot("it moves no data"),
		"drainDeadline":                 cannot("it acts only in a deletion, which is judged"),
		"compression":                   cannot("stored messages keep their codec"),
		"delivery.maxAttempts":          can(status.HarmMessages, `{}`, delivery(`"maxAttempts":1`)),
		"delivery.backoff.initial":      later,
		"delivery.backoff.max":          later,
		"delivery.failedRetryDelay":     later,
		"delivery.returnedRetryDelay":   later,
		"delivery.maxRetryDelay":        later,
		"delivery.deadLetterQueue":      can(status.HarmRoute, delivery(`"deadLetterQueue":"d"`), `{}`),
		"delivery.deadLetterExchange":   can(status.HarmRoute, delivery(`"deadLetterExchange":"d"`), `{}`),
		"delivery.deadLetterRoutingKey": waits,
		"delivery.deadLetterEmptyKey":   waits,
		"virtualHost":                   waits,
		"delivery.ttl":                  can(status.HarmMessages, delivery(`"ttl":"2h"`), delivery(`"ttl":"1h"`)),
		"delivery.ttlZero":              can(status.HarmMessages, `{}`, delivery(`"ttlZero":true`)),
		"delivery.singleActiveConsumer": can(status.HarmOrder, delivery(`"singleActiveConsumer":true`), `{}`),
		"delivery.groupConcurrency":     can(status.HarmOrder, delivery(`"groupConcurrency":1`), `{}`),
		"delivery.maxLength":            can(status.HarmMessages, `{}`, delivery(`"maxLength":1`)),
		"delivery.maxLengthBytes":       can(status.HarmMessages, `{}`, delivery(`"maxLengthBytes":1`)),
		"delivery.maxLengthZero":        can(status.HarmMessages, `{}`, delivery(`"maxLengthZero":true`)),
		"delivery.maxLengthBytesZero":   can(status.HarmMessages, `{}`, delivery(`"maxLengthBytesZero":true`)),
		"delivery.ackTimeout": can(status.HarmMessages, delivery(`"maxAttempts":1`),
			delivery(`"maxAttempts":1,"ackTimeout":"1s"`)),
		"delivery.rejectPublish": can(status.HarmMessages, delivery(`"maxLength":99,"rejectPublish":true`),
			delivery(`"maxLength":99`)),
		"delivery.rejectPublishDlx": can(status.HarmMessages, delivery(`"maxLength":99,"rejectPublishDlx":true`),
			delivery(`"maxLength":99`)),
		"delivery.keepUnroutable": can(status.HarmMessages, delivery(`"deadLetterExchange":"d","keepUnroutable":true`),
			delivery(`"deadLetterExchange":"d"`)),
		"deduplication.keys":   can(status.HarmOrder, `{}`, `{"deduplication":{"keys":1}}`),
		"deduplication.window": can(status.HarmOrder, `{"deduplication":{"window":"1h"}}`, `{}`),
		"lifetime.autoDelete":  can(status.HarmMessages, `{}`, `{"lifetime":{"autoDelete":true}}`),
		"lifetime.expires":     can(status.HarmMessages, `{}`, `{"lifetime":{"expires":"1h"}}`),
		"lifetime.exclusive.":  fixed,
		"deleteOnCancel": can(status.HarmMessages, `{"lifetime":{"autoDelete":true}}`,
			`{"lifetime":{"autoDelete":true},"deleteOnCancel":true}`),
		"priorityLevels":    can(status.HarmOrder, `{"priorityLevels":1}`, `{}`),
		"history.age":       can(status.HarmHistory, `{"history":{"age":"1h"}}`, `{}`),
		"history.bytes":     can(status.HarmHistory, `{"history":{"bytes":9000}}`, `{"history":{"bytes":8000}}`),
		"stream":            fixed,
		"delays":            fixed,
		"pool":              fixed,
		"restoring":         cannot("it only makes clients wait"),
		"omitDeliveryCount": cannot("it only leaves out a header"),
		"ignoredArguments":  record,
		"acceptedArguments": refuses,
		"declaredArguments": record,
		"policies":          cannot("the values that it gives are judged in their own fields"),
	},
	control.KindPool: {
		"replicas":                  can(status.HarmCopies, `{"replicas":3}`, `{"replicas":1}`),
		"durability":                can(status.HarmCopies, `{}`, `{"durability":"written"}`),
		"placement.nodes":           cannot("a replica leaves only once its successor has caught up"),
		"placement.preferredLeader": cannot("it moves no data"),
	},
	control.KindExchange: {
		"type":              fixed,
		"delayed":           fixed,
		"autoDelete":        cannot("it acts only in an unbind or a deletion, which are judged"),
		"transient":         refuses,
		"internal":          refuses,
		"alternateExchange": can(status.HarmRoute, `{"alternateExchange":"a"}`, `{}`),
		"hashHeader":        fixed,
		"hashProperty":      fixed,
		"virtualHost":       cannot("the alternate exchange that a policy gives is judged in its own field"),
		"ignoredArguments":  record,
		"declaredArguments": record,
	},
	control.KindConnector: {
		"protocol": named, "direction": named, "address": named, "queue": named, "exchange": named, "evidence": named,
		"loss":       named,
		"routingKey": cannot("a source does not confirm a message that reaches no queue"),
		"policy":     can(status.HarmOrder, source+`{"restored":"r","startAt":"7"}}`, source+`{"startAt":"begin"}}`),
	},
	control.KindClient: {
		"fingerprint": can(status.HarmSecret, `{"fingerprint":`+key+`}`, `{"fingerprint":`+other+`}`,
			`{"fingerprint":`+key+`}`),
		"tokens.hash": can(status.HarmSecret, `{"tokens":[{"name":"t","hash":`+key+`}]}`, `{"tokens":[]}`,
			`{"tokens":[{"name":"renamed","hash":`+key+`}]}`),
		"passwords.hash": can(status.HarmSecret, `{"passwords":[{"hash":`+hash+`}]}`, `{"passwords":[]}`,
			`{"passwords":[{"hash":`+hash+`}]}`),
		"tokens.expires": can(status.HarmSecret, `{"tokens":[{"name":"t","hash":`+key+`,"expires":"2001-01-01T00:00:00Z"}]}`,
			`{"tokens":[{"name":"t","hash":`+key+`,"expires":"2099-01-01T00:00:00Z"}]}`),
		"tokens.name":        cannot("it only names a token"),
		"passwords.replaces": cannot("it admits no new login"),
		"role":               can(status.HarmRoute, `{"role":"admin"}`, `{"role":"viewer"}`),
		"publish":            can(status.HarmRoute, all, without("publish", 1)),
		"consume":            can(status.HarmRoute, all, without("consume", 1)),
		"admin":              can(status.HarmRoute, all, without("admin", 1)),
		"exchanges.publish":  can(status.HarmRoute, all, without("publish", 2)),
		"exchanges.consume":  can(status.HarmRoute, all, without("consume", 2)),
		"exchanges.admin":    can(status.HarmRoute, all, without("admin", 2)),
		"limits.":            cannot("a client beyond a limit waits or is refused"),
		"seesStatus":         cannot("it shows no message"),
		"definition":         record,
	},
	control.KindIssuer: {
		"url": endsLogin, "audience": endsLogin, "clientIds": endsLogin, "keysUrl": endsLogin, "keys": endsLogin,
		"ca": endsLogin, "login.": endsLogin, "rules.claims": endsLogin, "rules.client": endsLogin,
	},
	control.KindQuota: {"match": refuses, "queues": refuses, "exchanges": refuses, "bindings": refuses, "bytes": refuses},
	control.KindQueueDefaults: {
		"match":   cannot("defaults are copied at a queue's creation"),
		"pools":   cannot("only a new queue joins one"),
		"queue.":  cannot("an existing queue takes them only by a change of its spec, which is judged"),
		"stream.": cannot("an existing stream takes them only by a change of its spec, which is judged"),
	},
	control.KindDefinition: {
		"type": byEffect, "virtualHost": byEffect, "name": byEffect, "value": byEffect,
	},
	control.KindNode: {
		"fingerprint": cannot("only node replace changes it, which refuses to give up a replica that is needed"),
		"address":     cannot("it moves no data"), "admin": cannot("it moves no data"),
	},
}

// A new field or kind fails here until effects says whether it can destroy or weaken.
func TestEveryFieldIsClassified(t *testing.T) {
	for _, k := range kinds.All {
		spec := reflect.TypeFor[control.NodeSpec]()
		if k.Kind != control.KindNode {
			spec = k.SpecType()
		}
		unused := maps.Clone(effects[k.Kind])
		for _, path := range pathsOf(spec, "") {
			covers := func(row string) bool {
				return row == path || (strings.HasSuffix(row, ".") && strings.HasPrefix(path, row))
			}
			if !slices.ContainsFunc(slices.Collect(maps.Keys(effects[k.Kind])), covers) {
				t.Errorf("%s: can spec.%s destroy or weaken? Add it to effects, and to Judge if it can", k.Kind, path)
			}
			maps.DeleteFunc(unused, func(row string, _ effect) bool { return covers(row) })
		}
		for row := range unused {
			t.Errorf("%s has no spec.%s", k.Kind, row)
		}
	}
}

// pathsOf returns the paths of the plain values in a type.
func pathsOf(typ reflect.Type, prefix string) (paths []string) {
	for typ.Kind() == reflect.Pointer || typ.Kind() == reflect.Slice {
		typ = typ.Elem()
	}
	if typ.Kind() != reflect.Struct {
		return []string{strings.TrimSuffix(prefix, ".")}
	}
	for _, f := range reflect.VisibleFields(typ) {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		if f.IsExported() && !f.Anonymous && name != "-" {
			paths = append(paths, pathsOf(f.Type, prefix+name+".")...)
		}
	}
	return paths
}

func TestFieldsThatCanHarmAreJudged(t *testing.T) {
	for kind, fields := range effects {
		for path, e := range fields {
			if e.why != "" {
				continue
			}
			t.Run(fmt.Sprint(kind, ".", path), func(t *testing.T) {
				c, last := newTestCluster(t), len(e.specs)-1
				for _, spec := range e.specs[:last] {
					c.apply(kind, "x", spec)
				}
				if kind == control.KindClient && e.kind == status.HarmRoute {
					c.routeAs("x")
				}
				if kind == control.KindPool {
					c.apply(control.KindQueue, "q", `{"pool":"x"}`)
				}
				if v := c.judge(c.mutation(kind, "x", e.specs[last-1])); len(v.Harms) > 0 {
					t.Errorf("the same spec again has the harms %v", v.Harms)
				}
				v := c.judge(c.mutation(kind, "x", e.specs[last]))
				if !slices.ContainsFunc(v.Harms, func(h status.Harm) bool { return h.Kind == e.kind }) {
					t.Errorf("the harms are %v, and none is of the kind %s", v.Harms, e.kind)
				}
			})
		}
	}
}

// testCluster is a registry whose queues all have the counts live.
type testCluster struct {
	t     *testing.T
	state *control.State
	live  *status.Live
}

func newTestCluster(t *testing.T) *testCluster {
	c := &testCluster{t: t, state: control.NewState(), live: &status.Live{
		Ready: 50, Unsettled: 10, Released: 1, Bytes: 600, OldestAgeSeconds: 60, Keys: 5, MessageGroups: 2,
	}}
	c.commit(control.Command{Raise: &control.Raise{To: control.MaxClusterVersion}})
	return c
}

func (c *testCluster) commit(command control.Command) {
	c.t.Helper()
	if res := c.state.Apply(c.state.Version()+1, command); res.Err != nil {
		c.t.Fatal(res.Err)
	}
}

// mutation returns an apply, or a deletion if spec is "".
func (c *testCluster) mutation(kind control.Kind, name, spec string) *control.Mutation {
	c.t.Helper()
	m := &control.Mutation{Verb: control.Delete, Kind: kind, Name: name, At: 1_700_000_000_000}
	if spec != "" {
		m.Verb = control.Apply
		if err := kinds.DecodeSpec(m, json.RawMessage(spec)); err != nil {
			c.t.Fatal(err)
		}
	}
	return m
}

func (c *testCluster) apply(kind control.Kind, name, spec string) {
	c.t.Helper()
	c.commit(control.Command{Mutation: c.mutation(kind, name, spec)})
}

func (c *testCluster) bind(exchange, by string, list ...control.Binding) {
	c.t.Helper()
	c.commit(control.Command{Bind: &control.Bind{Exchange: exchange, By: by, Bindings: list}})
}

// routeAs sets up routes that need all six lists of a client's permissions.
func (c *testCluster) routeAs(client string) {
	c.t.Helper()
	for _, m := range []*control.Mutation{
		c.mutation(control.KindQueue, "q", delivery(`"deadLetterQueue":"d"`)),
		c.mutation(control.KindExchange, "e", `{"alternateExchange":"a"}`), c.mutation(control.KindExchange, "f", `{}`),
	} {
		m.By = client
		c.commit(control.Command{Mutation: m})
	}
	c.bind("e", client, control.Binding{Queue: "q"}, control.Binding{Exchange: "f"})
}

func (c *testCluster) judge(m *control.Mutation) Verdict {
	return Judge(Change{Mutation: m}, c.facts())
}
