package definitions

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"unicode/utf16"

	"weida/broker/control"
)

func convert(t *testing.T, text string, o Options) *Result {
	t.Helper()
	o.Replicas = 1
	r, err := Convert([]byte(text), o)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// applied returns the specs that the queues have once the result is applied.
func applied(t *testing.T, r *Result) (specs []control.QueueSpec) {
	t.Helper()
	s := control.NewState()
	s.Apply(1, control.Command{Raise: &control.Raise{To: control.MaxClusterVersion}})
	apply := func(m control.Mutation) control.Result {
		m.Verb = control.Apply
		m.At = 1
		res := s.Apply(s.Version()+1, control.Command{Mutation: &m})
		if res.Err != nil {
			t.Fatal(res.Err)
		}
		return res
	}
	for _, d := range r.Others[control.KindDefinition] {
		spec := parseText[control.DefinitionSpec](string(d.Spec))
		apply(control.Mutation{Kind: control.KindDefinition, Name: d.Name, Definition: &spec})
	}
	for _, q := range r.Queues {
		specs = append(specs, apply(control.Mutation{Kind: control.KindQueue, Name: q.Name, Queue: &q.Spec}).Queue.Spec)
	}
	return specs
}

func yamlOf(t *testing.T, r *Result) string {
	t.Helper()
	text, err := r.YAML()
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func wantNotes(t *testing.T, r *Result, parts ...string) {
	t.Helper()
	notes := strings.Join(r.Notes, "\n")
	for _, part := range parts {
		if !strings.Contains(notes, part) {
			t.Errorf("no note has %q:\n%s", part, notes)
		}
	}
}

func TestPolicies(t *testing.T) {
	policy := func(name, pattern, applyTo string, priority int, definition string) string {
		return fmt.Sprintf(`{"name":%q,"pattern":%q,"apply-to":%q,"priority":%d,"definition":{%s}}`,
			name, pattern, applyTo, priority, definition)
	}
	all := func(definition string) string { return policy("p", "", "all", 0, definition) }
	const isQuorum = `"x-queue-type":"quorum"`
	for name, c := range map[string]struct {
		arguments, policies, operator string
		keep                          bool
		want, note                    string // want is the delivery policy and limits.messages
	}{
		"only the highest priority": {
			policies: all(`"max-length":1`) + "," + policy("q", "ob", "queues", 2, `"message-ttl":1000`),
			want:     `{"ttl":"1s"} 0`,
		},
		"same priority": {
			policies: all(`"max-length":1`) + "," + policy("q", "", "all", 0, `"max-length":2`),
			want:     `{"maxLength":1} 0`,
		},
		"other kinds": {
			policies: policy("p", "", "exchanges", 0, `"max-length":1`) + "," +
				policy("q", "", "quorum_queues", 0, `"max-length":2`),
			want: `{} 0`,
		},
		"a key of another type": {policies: all(`"max-length":1,"delivery-limit":2`), want: `{} 0`},
		"lookahead": {
			policies: policy("p", `^(?!amq\.).*`, "all", 0, `"max-length":1`), want: `{"maxLength":1} 0`,
		},
		"mirrors":        {policies: all(`"ha-mode":"all"`), want: `{} 0`, note: "ha-mode; --replicas"},
		"lower argument": {arguments: `"x-max-length":5`, policies: all(`"max-length":9`), want: `{"maxLength":5} 0`},
		"lower policy": {
			arguments: `"x-max-length":5`, policies: all(`"max-length":2`), want: `{"maxLength":2} 0`,
		},
		"kept argument": {
			arguments: `"x-max-length":5`, policies: all(`"max-length":2`), keep: true, want: `{"maxLength":5} 0`,
		},
		"operator": {
			policies: all(`"max-length":9,"message-ttl":1000`), operator: `"max-length":3,"message-ttl":2000`,
			want: `{"ttl":"1s","maxLength":3} 0`,
		},
		"dead letters": {
			arguments: `"x-dead-letter-exchange":""`, want: `{"deadLetterQueue":"k"} 0`,
			policies: all(`"dead-letter-exchange":"x","dead-letter-routing-key":"k"`),
		},
		"overflow of a classic queue": {
			arguments: `"x-overflow":"drop-head"`, policies: all(`"overflow":"reject-publish","max-length":4`),
			want: `{"maxLength":4} 0`,
		},
		"overflow of a quorum queue": {
			arguments: isQuorum + `,"x-overflow":"drop-head"`, policies: all(`"overflow":"reject-publish","max-length":4`),
			want: `{"maxLength":4,"rejectPublish":true} 0`,
		},
		"no delivery limit in the argument": {
			arguments: isQuorum + `,"x-delivery-limit":-1`, policies: all(`"delivery-limit":4`), want: `{"maxAttempts":5} 0`,
		},
		"too long": {arguments: `"x-message-ttl":9e15`, want: `{} 0`, note: "message-ttl is left out"},
	} {
		t.Run(name, func(t *testing.T) {
			r := convert(t, fmt.Sprintf(`{"queues":[{"name":"jobs","arguments":{%s}}],"policies":[%s],"parameters":[
				{"component":"operator_policy","name":"o","value":{"pattern":"","definition":{%s}}}]}`,
				c.arguments, c.policies, c.operator), Options{KeepArguments: c.keep})
			spec := applied(t, r)[0]
			delivery, _ := json.Marshal(spec.Delivery)
			if got := fmt.Sprintf("%s %d", delivery, spec.Limits.Messages); got != c.want {
				t.Errorf("got %s, want %s", got, c.want)
			}
			wantNotes(t, r, c.note)
		})
	}
}

func TestWhatIsLeftOutIsNamed(t *testing.T) {
	r := convert(t, `{"vhosts":[{"name":"/"},{"name":"a","limits":[["max-queues",1]]},{"name":"/a"},
			{"name":"s","metadata":{"default_queue_type":"mqtt"}}],
		"users":[{"name":"two words"},{"name":"idle","tags":"administrator","limits":{"max-channels":1}}],
		"queues":[{"vhost":"s","name":"log"},{"vhost":"/","name":"a/q"},{"vhost":"/a","name":"q"},{"vhost":"/","name":"q"}],
		"exchanges":[{"vhost":"/","name":"later","type":"x-random"}],
		"bindings":[{"vhost":"/","source":"later","destination":"q","destination_type":"queue"},
			{"vhost":"/","source":"inner","destination":"q","destination_type":"queue"}],
		"parameters":[{"vhost":"/","component":"federation-upstream","name":"up"}],
		"global_parameters":[{"name":"mqtt_port_to_vhost_mapping"}], "queus":[]}`, Options{})
	if len(r.Queues) != 1 || len(r.Exchanges) != 0 || len(r.Clients) != 1 || hasAccess(r.Clients[0].Spec) {
		t.Errorf("converted %+v", r.Set)
	}
	wantNotes(t, r, "virtual host a: its limits", "virtual host /a: left out", "client/two words: left out",
		"client/idle: its tags", "client/idle: its limits", "queue type mqtt", "queue/a/q: left out",
		"type x-random", "binding of exchange/later", "exchange/inner: the file uses it", "federation-upstream up",
		"mqtt_port_to_vhost_mapping", "section queus", "virtual host s: its default_queue_type is left out, because mqtt")
}

func TestUndefinedAsksForPresence(t *testing.T) {
	r := convert(t, `{"queues":[{"name":"q"}],"bindings":[{"source":"amq.match","destination":"q",
		"destination_type":"queue","arguments":{"trace":"undefined"}}]}`, Options{})
	if value, asked := r.Exchanges[0].Spec.Bindings[0].Headers["trace"]; !asked || value != "" {
		t.Errorf("the bindings are %+v", r.Exchanges[0].Spec.Bindings)
	}
	wantNotes(t, r, "header trace is present")
}

func TestSingleVirtualHost(t *testing.T) {
	const queues = `"queues":[{"name":"q"}]}`
	for _, c := range []struct{ text, flag, want string }{
		{"{" + queues, "", "q"},
		{"{" + queues, "shop", "shop/q"},
		{`{"original_vhost_name":"old",` + queues, "", "old/q"},
		{`{"original_vhost_name":"old",` + queues, "/", "q"},
	} {
		if got := convert(t, c.text, Options{VirtualHost: c.flag}).Queues[0].Name; got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
	if _, err := Convert([]byte(`{"queues":[{"vhost":"a","name":"q"}]}`), Options{VirtualHost: "a"}); err == nil {
		t.Error("--vhost was ignored")
	}
}

func TestEncodings(t *testing.T) {
	const text = "{\n\t\"queues\": [{\"name\": \"größe\"}]\n}\n"
	wide := []byte{0xff, 0xfe}
	for _, unit := range utf16.Encode([]rune(text)) {
		wide = append(wide, byte(unit), byte(unit>>8))
	}
	want := yamlOf(t, convert(t, text, Options{}))
	for _, variant := range []string{"\ufeff" + text, strings.ReplaceAll(text, "\n", "\r\n"), string(wide)} {
		if got := yamlOf(t, convert(t, variant, Options{})); got != want {
			t.Errorf("%q gives\n%s", variant, got)
		}
	}
}

func TestBadFiles(t *testing.T) {
	for text, want := range map[string]string{
		" \n":                               "the file is empty",
		"{\n\"queues\": [\n":                "[2:11] this is not JSON: unexpected end",
		"{\"queues\": [],\n}":               "[2:1] this is not JSON",
		"[]":                                "not RabbitMQ's definitions",
		`{"error":"not_authorised"}`:        "not RabbitMQ's definitions",
		"{\n\"queues\": {}}":                "[2:11] queues has to be a list",
		"{\"queues\": [\n{}]}":              "[2:1] queues[0].name is missing",
		"{\"queues\": [],\n\"queues\": []}": "[2:1] mapping key",
		`{"policies":[{"name":"p","pattern":"(a)\\1","definition":{}}]}`: "cannot be evaluated",
		`{"bindings":[{"source":1}]}`:                                    "bindings[0].source is 1; it has to be a string",
		`{"users":[{"password":"p","name":7}]}`:                          "users[0].name has to be a string",
		`{"queues":[{"name":"q","arguments":{"x-message-ttl":"5"}}]}`:    "x-message-ttl is 5; it has to be a whole",
	} {
		if _, err := Convert([]byte(text), Options{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %s", text, err, want)
		}
	}
}

func TestArgumentsOfABindingKeepTheirTypes(t *testing.T) {
	for _, source := range []string{"amq.match", "amq.topic"} {
		r := convert(t, `{"queues":[{"name":"q"}],"bindings":[{"source":"`+source+`","destination":"q",
			"destination_type":"queue","arguments":{"e":"","f":1.0,"i":1,"l":"\n","v":"undefined"}}]}`, Options{})
		b := r.Exchanges[0].Spec.Bindings[0]
		want := "map[e: f:1 i:1 l:Cg== v:] map[e:string f:float i:integer l:bytes v:void]"
		if got := fmt.Sprint(b.Headers, b.Types); got != want {
			t.Errorf("%s has %s", source, got)
		}
	}
}

func TestMessageGroupsNeverCostTheirQueue(t *testing.T) {
	r := convert(t, `{"queues":[{"name":"a","arguments":{"x-weida-group-concurrency":1}},
		{"name":"b","arguments":{"x-weida-group-concurrency":1,"x-single-active-consumer":true}},
		{"name":"c","arguments":{"x-weida-group-messages":5}}],
		"policies":[{"name":"p","pattern":".*","definition":{"max-length":9}}]}`, Options{})
	var got []string
	for i, spec := range applied(t, r) {
		p := spec.Delivery
		got = append(got, fmt.Sprint(r.Queues[i].Name, p.GroupConcurrency, p.MaxLength, spec.Limits.Messages))
	}
	if want := "a1 0 0, b0 9 0, c0 9 0"; strings.Join(got, ", ") != want {
		t.Errorf("got %q, want %s", got, want)
	}
	wantNotes(t, r, "does not go with singleActiveConsumer", "groupMessages needs")
}
