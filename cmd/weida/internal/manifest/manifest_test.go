package manifest

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/control/kinds"
	"weida/cmd/weida/internal/nodefile"
	"weida/internal/text/input/document"
)

// TestParseManifests checks valid documents and the errors for invalid ones.
func TestParseManifests(t *testing.T) {
	const good = "kind: Queue\nmetadata: {name: a}\nspec: {replicas: 1, drainDeadline: 30s}\n"
	const spec = `{"drainDeadline":"30s","replicas":1}`
	const body = `{"kind":"Queue","metadata":{"name":"a"},"spec":` + spec + "}"
	for _, c := range []struct {
		name, text string
		count      int
		err        []string // parts of it
	}{
		{"one", good, 1, nil},
		{"several", "---\n" + good + "---\n# nothing\n---\n" + good, 2, nil},
		{"documents of comments", "# a\n---\n# b\n\n---\n" + good + "---\n# c\n--- # d\n" + good + "...\n---\n", 2, nil},
		{"on the line of the marker", "--- " + body + "\n---\n" + good, 2, nil},
		{
			"unknown key in the third document", good + "---\n# x\n---\n" + good + "---\nkinds: Queue\n", 0,
			[]string{"[11:1] unknown field \"kinds\"", "did you mean \"kind\"?"},
		},
		{"json", body, 1, nil},
		{"json objects", body + "\n" + body + body, 3, nil},
		{"json with tabs", "{\n\t\"kind\":\t\"Queue\",\n\t\"metadata\": {\"name\": \"a\"},\n\t\"spec\": " +
			"{\"replicas\": 1, \"drainDeadline\": \"30s\"}\n}", 1, nil},
		{"what a node sets", strings.TrimSuffix(body, "}") +
			`,"status":{"phase":"Ready"},"live":{"x":1},"changed":true}`, 1, nil},
		{"empty", "", 0, nil},
		{
			"unknown key", "kind: Queue\nmetadata: {name: a}\nspec:\n  replica: 1\n", 0,
			[]string{"[4:3] unknown field \"replica\"", "\n         ^", "did you mean \"spec.replicas\"?"},
		},
		{
			"key of another place", "kind: Queue\nmetadata: {name: a}\nspec:\n  messageBytes: 1\n", 0,
			[]string{"[4:3]", "did you mean \"spec.limits.messageBytes\"?"},
		},
		{"field without a key", "kind: Queue\nmetadata: {name: a}\nspec: {\"-\": true}\n", 0, []string{"unknown field"}},
		{
			"wrong case", "kind: Queue\nmetadata: {name: a}\nspec: {Replicas: 1}\n", 0,
			[]string{"did you mean \"spec.replicas\"?"},
		},
		{
			"unknown key in the second object", body + "\n " + strings.Replace(body, "replicas", "replics", 1), 0,
			[]string{"[2:72] unknown field \"replics\"", "did you mean"},
		},
		{
			"near only by chance", "kind: Queue\nmetadata: {name: a}\nspec: {history: {size: 1Gi}}\n", 0,
			[]string{"the keys of spec.history are age, bytes"},
		},
		{"nothing near", "kind: Queue\nmetadata: {name: a}\nspec: {zzzzzz: 1}\n", 0, []string{"unknown field \"zzzzzz\""}},
		{"a text for a number", "kind: Queue\nmetadata: {name: a}\nspec: {replicas: one}\n", 0, []string{"[3:18]"}},
		{"a fraction", "kind: Queue\nmetadata: {name: a}\nspec: {replicas: 1.5}\n", 0, []string{"replicas"}},
		{
			"a duration without a unit", "kind: Queue\nmetadata: {name: a}\nspec: {drainDeadline: 30}\n", 0,
			[]string{"a number with a unit"},
		},
		{"twice", "kind: Queue\nmetadata: {name: a}\nspec: {replicas: 1, replicas: 2}\n", 0, []string{"already defined"}},
		{"no kind", "metadata: {name: a}\n", 0, []string{
			`[1:1] kind is ""; the kinds are Pool, Queue, Exchange, Connector, Client`,
			" and " + kinds.Applied[len(kinds.Applied)-1].Name(),
		}},
		{"no name", "kind: Queue\nspec: {}\n", 0, []string{"metadata.name is missing"}},
		{"no spec", "kind: Queue\nmetadata: {name: a}\n", 0, []string{"spec is missing"}},
		{"a list", "- a\n", 0, []string{"[1:1]"}},
		{"torn", "kind: [", 0, []string{"[1:7]"}},
		{"torn json", body + "{", 0, []string{"document 2"}},
	} {
		all, err := parseManifests([]byte(c.text))
		if len(all) != c.count || (err != nil) != (len(c.err) > 0) {
			t.Errorf("%s: %d documents, %v", c.name, len(all), err)
			continue
		}
		for _, part := range c.err {
			if !strings.Contains(err.Error(), part) {
				t.Errorf("%s: %q is not in:\n%v", c.name, part, err)
			}
		}
		for _, m := range all {
			if m.Kind != control.KindQueue || m.Name != "a" || m.Version != 0 || string(m.Spec) != spec {
				t.Errorf("%s: %+v", c.name, m)
			}
		}
	}
}

const (
	bom        = "\uFEFF"
	ordersYAML = "kind: Queue\nmetadata:\n  name: orders\nspec:\n  limits:\n    messages: 1000\n"
	ordersJSON = `{"kind": "Queue", "metadata": {"name": "orders"}, "spec": {"limits": {"messages": 1000}}}` + "\n"
	ordersRead = `orders {"limits":{"messages":1000}}`
)

func crlf(s string) string { return strings.ReplaceAll(s, "\n", "\r\n") }

func inUTF16(s string, order binary.AppendByteOrder) string {
	var b []byte
	for _, unit := range utf16.Encode([]rune(s)) {
		b = order.AppendUint16(b, unit)
	}
	return string(b)
}

func queueYAML(name, spec string) string {
	return "kind: Queue\nmetadata:\n  name: " + name + "\nspec: " + spec + "\n"
}

func writeInput(t testing.TB, path, text string) string {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// namesAndSpecs returns what apply would send for a file.
func namesAndSpecs(text string) (string, error) {
	all, err := parseManifests([]byte(text))
	var list []string
	for _, m := range all {
		list = append(list, m.Name+" "+string(m.Spec))
	}
	return strings.Join(list, "; "), err
}

func TestManifestsAsUsersSaveThem(t *testing.T) {
	for name, c := range map[string]struct{ text, want string }{
		"byte order mark":           {bom + ordersYAML, ordersRead},
		"byte order mark in JSON":   {bom + ordersJSON, ordersRead},
		"CRLF":                      {crlf(ordersYAML), ordersRead},
		"CR":                        {strings.ReplaceAll(ordersYAML, "\n", "\r"), ordersRead},
		"UTF-16LE":                  {inUTF16(bom+crlf(ordersYAML), binary.LittleEndian), ordersRead},
		"UTF-16BE":                  {inUTF16(bom+ordersJSON, binary.BigEndian), ordersRead},
		"UTF-16 without a mark":     {inUTF16(ordersYAML, binary.LittleEndian), ordersRead},
		"concatenated files":        {bom + ordersYAML + "---\n" + bom + ordersYAML, ordersRead + "; " + ordersRead},
		"JSON between markers":      {ordersJSON + "---\n" + ordersJSON, ordersRead + "; " + ordersRead},
		"directive":                 {"%YAML 1.2\n---\n" + ordersYAML + "...\n", ordersRead},
		"Windows-1252 in a comment": {"# caf\xe9\x0c\n" + ordersYAML, ordersRead},
		"no space after a colon":    {queueYAML("orders", "{limits: {messages:1000}}"), ordersRead},
		"no space before a brace": {
			ordersYAML + "---\n" + queueYAML("orders", "{limits:{messages: 1000}}"), ordersRead + "; " + ordersRead,
		},
		"no space before a quote":   {queueYAML("a", `{durability:"written"}`), `a {"durability":"written"}`},
		"no space before a comment": {queueYAML(`"a"#b`, "{}#c"), "a {}"},
		"surrogate pair":            {queueYAML(`"\ud83d\ude00"`, "{}"), "😀 {}"},
		"backslashes":               {queueYAML(`\ud83d\ude00`, "{}"), `\ud83d\ude00 {}`},
		"digits": {
			queueYAML("007", "{}") + "---\n" + queueYAML("1.10", "{}") + "---\n" +
				queueYAML("padded", "{limits: {messages: 0100}}"),
			`007 {}; 1.10 {}; padded {"limits":{"messages":100}}`,
		},
		"quoted number":    {queueYAML("orders", `{replicas: "1"}`), `orders {"replicas":1}`},
		"exponent":         {queueYAML("a", `{limits: {messages: 1e+06}}`), `a {"limits":{"messages":1000000}}`},
		"hexadecimal":      {queueYAML("a", `{limits: {bytes: 0x1B}}`), `a {"limits":{"bytes":27}}`},
		"underscores":      {queueYAML("a", `{limits: {bytes: 1_000}}`), `a {"limits":{"bytes":1000}}`},
		"numbers as nodes": {queueYAML("a", `{placement: {nodes: [01, 1.0]}}`), `a {"placement":{"nodes":["01","1.0"]}}`},
		"sizes": {
			queueYAML("a", `{limits: {bytes: 1GB, messageBytes: 512Mi}}`),
			`a {"limits":{"bytes":1000000000,"messageBytes":536870912}}`,
		},
		"aliases": {
			queueYAML("&n 007", `{placement: {preferredLeader: *n}, limits: {bytes: &b 1Ki, messageBytes: *b}}`),
			`007 {"limits":{"bytes":1024,"messageBytes":1024},"placement":{"preferredLeader":"007"}}`,
		},
		"merge key": {
			"status: &d {replicas: 3, durability: written}\n" + queueYAML("a", "{replicas: 1, <<: *d}"),
			`a {"durability":"written","replicas":1}`,
		},
		"connector": {
			"kind: Connector\nmetadata: {name: c}\nspec: {queue: 007, policy: {follow: true}}\n",
			`c {"policy":{"follow":"true"},"queue":"007"}`,
		},
		"JSON escapes": {`{"kind":"Queue","metadata":{"name":"a\/\ud83d\ude00\ufffd"},"spec":{}}`, "a/😀\ufffd {}"},
	} {
		if got, err := namesAndSpecs(c.text); err != nil || got != c.want {
			t.Errorf("%s: got %s, %v; want %s", name, got, err, c.want)
		}
	}
}

// oddNames look like values of other types.
var oddNames = strings.Fields("007 08 1.10 1e3 0x1F 0o17 1_000 +1 -0 .5 .inf .NaN True FALSE no on 2024-01-02 1:20 " +
	"123456789012345678901234567890 café")

func TestNamesAreReadAsWritten(t *testing.T) {
	for _, name := range oddNames {
		if got, err := namesAndSpecs(queueYAML(name, "{}")); err != nil || got != name+" {}" {
			t.Errorf("queue %s: got %s, %v", name, got, err)
		}
		var c client.ContextFile
		path := writeInput(t, filepath.Join(t.TempDir(), "c.yaml"), "name: "+name)
		if err := nodefile.Read(path, &c); err != nil || c.Name != name {
			t.Errorf("key %s: got %s, %v", name, c.Name, err)
		}
	}
}

// What get prints as YAML, and what dev writes, is read back with the same names.
func TestNamesSurviveYAMLOutput(t *testing.T) {
	names := append([]string{
		"null", "~", "<<", "a: b", "a #b", " a ", "- a", "? a", "*a", "!a", "{a}", `"a"`, "'", "“a”", "a\u00a0",
		"a\tb", "a\nb", "a\u2028b", "a\u0085b", "😀", "---", strings.Repeat("long name ", 40) + "x",
	}, oddNames...)
	path := filepath.Join(t.TempDir(), "context.yaml")
	for _, name := range names {
		quoted, err := json.Marshal(name)
		if err != nil {
			t.Fatal(err)
		}
		raw := fmt.Appendf(nil, `{"kind":"Queue","metadata":{"name":%s},"spec":{}}`, quoted)
		out, err := document.FromJSON(raw)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := namesAndSpecs(string(out)); err != nil || got != name+" {}" {
			t.Errorf("%q was printed as %q and read as %q, %v", name, out, got, err)
		}
		if err := nodefile.Write(path, client.ContextFile{Name: name}); err != nil {
			t.Fatal(err)
		}
		var c client.ContextFile
		if err := nodefile.Read(path, &c); err != nil || c.Name != name {
			t.Errorf("%q came back from a context file as %q, %v", name, c.Name, err)
		}
	}
}

func TestManifestRefusalsNameCauseAndLine(t *testing.T) {
	limit := func(key, value string) string { return queueYAML("a", "\n  limits:\n    "+key+": "+value) }
	for _, c := range []struct{ text, line, cause string }{
		{queueYAML("caf\xe9", "{}"), "line 3", "is not UTF-8"},
		{"# \xe9\n" + queueYAML("caf\xe9", "{}"), "line 4", "is not UTF-8"},
		{ordersJSON + "{\"kind\": \"\xe9\"}", "line 2", "is not UTF-8"},
		{"kind:\u00a0Queue\nspec: {}\n", "[2:5]", "line 1 has a no-break space"},
		{"```yaml\n" + ordersYAML + "```\n", "[1:1]", "Markdown fence"},
		{"kind: Queue\nspec:{}\nstatus: 1\n", "[", "line 2 has a colon without a space"},
		{queueYAML("a", "{limits:{messages: x}}"), "[4:26]", "spec.limits.messages is x"},
		{queueYAML("%q", "{}"), "[3:9]", "begins with %; put the value in quotes"},
		{queueYAML("@q", "{}"), "[3:9]", "begins with @; put the value in quotes"},
		{queueYAML("*q", "{}"), "[3:9]", "begins with *; put the value in quotes"},
		{"// a queue\n" + ordersJSON, "[2:8]", "line 1 begins with //"},
		{"// a queue\n{\n  \"kind\": \"Queue\"\n}\n", "[3:9]", "line 1 begins with //"},
		{inUTF16(bom+"a: b\nc", binary.LittleEndian) + "\x00\xd8", "line 2", "half a character"},
		{"\xff\xfe\x00\x00k\x00\x00\x00", "the file", "UTF-32"},
		{queueYAML("a\x1b[31m", "{}"), "[3:10]", "control character U+001B"},
		{queueYAML("orders\u00a0", "{}"), "[3:9]", "invisible character U+00A0"},
		{queueYAML("“orders”", "{}"), "[3:9]", `typographic quote at each end; remove it, or put the value in "straight`},
		{queueYAML("null", "{}"), "[1:1]", "needs quotes"},
		{queueYAML("!Ref a", "{}"), "[3:9]", "tag !Ref"},
		{queueYAML("{{ .name }}", "{}"), "[3:10]", "placeholder"},
		{queueYAML(`"a`, "{}"), "[3:9]", "ends too early"},
		{"kind: Queue\nmetadata:\n\tname: a\n", "[3:1]", "has a tab"},
		{ordersYAML + ordersYAML, "[7:1]", `key "kind" already defined at [1:1]`},
		{"{\"kind\": \"Queue\",\n \"kind\": \"Queue\"}", "[2:2]", "already defined"},
		{`{"metadata": {"name": "a\ud83d"}}`, "[1:23]", "half a character"},
		{ordersJSON + ordersJSON + "{\n  oops}", "[4:3]", "document 3"},
		{limit("messages", "1.000"), "[6:15]", "without separators"},
		{limit("messages", "1,000"), "[6:15]", "without separators"},
		{limit("messages", "18446744073709551616"), "[6:15]", "too large"},
		{limit("bytes", "512M"), "[6:12]", "write MiB for powers of 1024 or MB"},
		{limit("bytes", "1.5Gi"), "[6:12]", "smaller unit"},
	} {
		got, err := namesAndSpecs(c.text)
		if err == nil || !strings.HasPrefix(err.Error(), c.line) || !strings.Contains(err.Error(), c.cause) {
			t.Errorf("%q: got %s, %v; want %s and %q", c.text, got, err, c.line, c.cause)
		}
	}
}

// BenchmarkReadManifests measures all the reading that apply does. The time per item must not grow with the count.
func BenchmarkReadManifests(b *testing.B) {
	const connector = "kind: Connector\nmetadata: {name: c}\nspec:\n  policy:\n"
	for _, shape := range []struct{ name, head, item string }{
		{"yaml-documents", "", "---\n# a queue\n" + queueYAML("q%d", "{limits: {bytes: 512Mi}}")},
		{"json-documents", "", `{"kind":"Queue","metadata":{"name":"q%d"},"spec":{"replicas":1}}`},
		{"keys", connector, "    k%d: v # a key\n"},
	} {
		for _, count := range []int{4_000, 40_000} {
			b.Run(fmt.Sprintf("%s/%d", shape.name, count), func(b *testing.B) {
				text := []byte(shape.head)
				for i := range count {
					text = fmt.Appendf(text, shape.item, i)
				}
				path := writeInput(b, filepath.Join(b.TempDir(), "all.yaml"), string(text))
				for b.Loop() {
					if _, err := Read([]string{path}); err != nil {
						b.Fatal(err)
					}
				}
				b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*count), "ns/item")
			})
		}
	}
}

// TestManifestValues checks that an invalid value is reported with its field, position and allowed values, and that
// sizes parse as in flags.
func TestManifestValues(t *testing.T) {
	const form = "kind: Queue\nmetadata: {name: orders}\nspec: {%s}\n"
	for _, c := range []struct{ spec, want string }{
		{"limits: {bytes: 4KiB, messageBytes: 2 MiB}", `{"limits":{"bytes":4096,"messageBytes":2097152}}`},
		{"drainDeadline: 90s", `{"drainDeadline":"90s"}`},
		{"limits: {bytes: null}", `{"limits":{"bytes":null}}`},
		{"limits: {bytes: 4kb}", "[3:24] spec.limits.bytes is 4kb; it has to be a number of bytes, as 65536, 64KiB or 2GiB"},
		{"limits: {messages: 4KiB}", "[3:27] spec.limits.messages is 4KiB; it has to be a whole number, 0 or more"},
		{"limits: {messages: -1}", "[3:27] spec.limits.messages is -1; it has to be a whole number, 0 or more"},
		{"limits: {messages: 1.5}", "[3:27] spec.limits.messages is 1.5; it has to be a whole number, 0 or more"},
		{"drainDeadline: 30", "[3:23] spec.drainDeadline is 30; it has to be a time: a number with a unit"},
		{"replicas: two", "[3:18] spec.replicas is two; it has to be a whole number, 0 or more"},
		{"durability: 5", "[3:20] spec.durability is 5; it has to be text"},
		{"durability: [a]", "[3:20] spec.durability has to be one text"},
		{"limits: 5", "[3:16] spec.limits is 5; it has to be fields with values"},
		{"placement: {nodes: n1}", "[3:27] spec.placement.nodes is n1; it has to be a list"},
	} {
		all, err := parseManifests(fmt.Appendf(nil, form, c.spec))
		got := ""
		if err == nil {
			got = string(all[0].Spec)
		} else {
			got = err.Error()
		}
		if !strings.HasPrefix(got, c.want) {
			t.Errorf("%s: %s\nwant %s", c.spec, got, c.want)
		}
		for _, internal := range []string{"Go struct", "json:", "strconv", "time:", "Manifest"} {
			if strings.Contains(got, internal) && !strings.Contains(c.want, internal) {
				t.Errorf("%s: %s", c.spec, got)
			}
		}
	}
}

func TestManifestErrorsRepeatNoSecret(t *testing.T) {
	const head = "kind: Connector\nmetadata: {name: c}\n"
	for _, c := range []struct{ text, want string }{
		{head + "spec:\n  address: amqp://me:ZQ@host: x\n", "[4:"},
		{head + "spec:\n  address: \"amqp://me:ZQ@host\n", "[4:12] the file ends too early"},
		{head + "spec:\n  endpoint: amqp://me:ZQ@host\n", `[4:3] unknown field "endpoint"`},
		{head + "spec:\n  password: ZQ\n", `[4:3] unknown field "password"`},
		{head + "spec: {address: 'nats://ZQ@host', queue: [a]}\n", "[3:42] spec.queue has to be one text"},
		{head + "spec: amqp://me:ZQ@host\n", "[3:7] spec has to be fields with values"},
		{head + "spec:\n  policy: pass=ZQ\n", "[4:11] spec.policy has to be fields with values"},
		{head + "spec:\n  policy:\n    password: *ZQ\n", "[5:15]"},
		{head + "spec:\n  policy:\n    password: !ZQ\n", "[5:15]"},
		{head + "spec:\n  policy:\n    password: !a^ZQ\n", "[5:"},
		{head + "spec:\n  policy:\n    password: %ZQ\n", "[5:15]"},
		{head + "spec:\n  policy:\n    password: ZQ\n    password: ZQ\n", `[6:5] mapping key "password" already defined`},
		{head + "spec:\n  policy:\n    password: ZQ\x1b\n", "[5:17]"},
		{head + "spec:\n  policy: {password=ZQ}\n", "[4:12]"},
		{head + "spec:\n  policy: {password: a,ZQ}\n", "[4:24]"},
		{head + "spec:\n  policy: {a=ZQ, a=ZQ}\n", "[4:18]"},
		{head + "spec: {address: amqp://me:a,ZQ@host}\n", "[3:29]"},
		{head + "spec:\n  amqp://me:ZQ@host: x\n", "[4:3]"},
		{"kind: Conector\nspec: {address: amqp://me:ZQ@host\n", "[2:"},
		{"kind: Connector\n  amqp://me:ZQ@host\n", "[1:1] kind"},
		{`{"kind": "Connector", "spec": {"policy": {"password": "ZQ" "user": "me"}}}`, "[1:"},
		{ordersJSON + `{"spec": {"policy": {"password": ZQ}}}`, "[2:34] document 2"},
	} {
		_, err := parseManifests([]byte(c.text))
		text := fmt.Sprint(err)
		if !strings.HasPrefix(text, c.want) || strings.Contains(text, "ZQ") || strings.Contains(text, "'Z'") ||
			strings.ContainsAny(text, "%^") {
			t.Errorf("%q: got %s; want %s", c.text, text, c.want)
		}
	}
}
