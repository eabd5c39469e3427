package nodefile

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"weida/internal/text/input/document"
)

// A node file never names a queue, and an unknown key is shown with a similar key or all keys of its section.
func TestNodeFileKeys(t *testing.T) {
	for text, want := range map[string]string{
		"name: n1\nqueues: [demo]\n":       "queues are not configured in a node file",
		"name: n1\nlissten: 127.0.0.1:0\n": `did you mean "listen"?`,
		"name: n1\nadmins: x\n":            `did you mean "admin"?`,
		"port: 1":                          "\nthe keys of the file are name, key, data, ",
		"declare: admin":                   `did you mean "amqp.declare"?`,
		"amqp: {port: 1}":                  "\nthe keys of amqp are listen, declare, plaintext, ",
		"amqp: {tls: true}":                "\nthe keys of amqp are listen, ",
		"amqp: {queues: 1}":                "queues are not configured in a node file",
		"amqp: {declrae: admin}":           `did you mean "declare"?`,
		"kafka: {guest: true}":             "\nthe keys of kafka are listen, advertise\n",
		"trust: [{name: a}]":               " are fingerprint, role\n",
	} {
		var f File
		err := Decode("node.yaml", []byte(text), &f)
		if err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "nothing was started") {
			t.Errorf("%q: %v; want %q", text, err, want)
		}
	}
}

func TestNodeFileContradictions(t *testing.T) {
	seeds := "seeds: [{name: n1, address: 'a:1', fingerprint: 'sha256:" + strings.Repeat("0", 64) + "'}]\n"
	for text, want := range map[string]string{
		"advertise: 0.0.0.0:7443":                   "advertise: ",
		"advertise: host":                           "HOST:PORT",
		"key: node.pem":                             "ends in .key",
		seeds + "name: n2\nadvertise: b:1":          `no seed is called "n2"`,
		seeds + "number: 70\njoin: {cluster: x}":    "both seeds and join",
		"join: {cluster: x}":                        "number is missing",
		"number: 70\njoin: {members: [{name: n1}]}": "join.members[0]",
	} {
		var f File
		if err := cmp.Or(Decode("node.yaml", []byte(text), &f), f.Check()); err == nil ||
			!strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

func TestTransferRate(t *testing.T) {
	var f File
	if err := Decode("node.yaml", []byte("name: n1\ntransferBytesPerSecond: 20MiB\n"), &f); err != nil {
		t.Fatal(err)
	}
	if f.TransferBytes != 20<<20 {
		t.Errorf("%d bytes a second", f.TransferBytes)
	}
}

// Any bytes are a node file or an error, and what was read is written in a form that reads the same.
func FuzzNodeFile(f *testing.F) {
	f.Add([]byte("name: n1\ndata: n1\nlisten: 127.0.0.1:0\nadmin: 127.0.0.1:0\n" +
		"trust:\n- fingerprint: sha256:00\n  role: admin\n"))
	f.Add([]byte("{name: n1, messageMax: 100}"))
	f.Add([]byte("name: &a [*a]"))
	f.Add([]byte("queues: [demo]"))
	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) > 1<<12 {
			t.Skip("longer than it takes to find anything")
		}
		var file File
		if err := Decode("node.yaml", b, &file); err != nil {
			return
		}
		again, err := document.Marshal(file)
		if err != nil {
			t.Fatalf("%+v cannot be written: %v", file, err)
		}
		var back File
		if err := Decode("node.yaml", again, &back); err != nil {
			t.Fatalf("%q was written as %q: %v", b, again, err)
		}
		if len(file.Trust) == 0 {
			file.Trust = nil
		}
		if len(back.Trust) == 0 {
			back.Trust = nil
		}
		if len(file.Seeds) == 0 {
			file.Seeds = nil
		}
		if !reflect.DeepEqual(file, back) {
			t.Fatalf("%+v came back as %+v by %q", file, back, again)
		}
	})
}

// Valid and invalid seed lists.
func TestSeeds(t *testing.T) {
	one := func(i int) Seed {
		return Seed{fmt.Sprintf("n%d", i), fmt.Sprintf("h:%d", i), "sha256:" + strings.Repeat(fmt.Sprint(i), 64)}
	}
	three := []Seed{one(1), one(2), one(3)}
	with := func(change func(*Seed)) []Seed {
		list := slices.Clone(three)
		change(&list[1])
		return list
	}
	for _, row := range []struct {
		name  string
		seeds []Seed
		err   string
	}{
		{"none", nil, ""},
		{"one", three[:1], ""},
		{"two", three[:2], "a cluster of two nodes is not supported"},
		{"three", three, ""},
		{"others", []Seed{one(2), one(3), one(4)}, ""}, // one that joins later
		{"four", append(slices.Clone(three), one(4)), ""},
		{"a name twice", with(func(s *Seed) { s.Name = "n1" }), `seeds[1]: "n1" is already used in seeds[0]`},
		{"an address twice", with(func(s *Seed) { s.Address = "h:3" }), `seeds[2]: "h:3" is already used in seeds[1]`},
		{"a key twice", with(func(s *Seed) { s.Fingerprint = three[0].Fingerprint }), "is already used in seeds[0]"},
		{"no key", with(func(s *Seed) { s.Fingerprint = "" }), "seeds[1]: \"\" is not a fingerprint"},
		{"no port", with(func(s *Seed) { s.Address = "h" }), "not of the form HOST:PORT"},
		{"no name", with(func(s *Seed) { s.Name = "" }), "name is missing"},
	} {
		err := (&File{Name: "n1", Seeds: row.seeds}).checkSeeds()
		if (err != nil) != (row.err != "") || err != nil && !strings.Contains(err.Error(), row.err) {
			t.Errorf("%s: %v", row.name, err)
		}
	}
}

func TestNodeFilesAsUsersSaveThem(t *testing.T) {
	const text = "name: 01\ndata: data\nmessageMax: 1MiB\nnumber: \"010\"\nhurryLargeBodies: yes\n" +
		"scrub: {bytesPerSecond: -1}\n"
	want := File{
		Name: "01", Data: "data", MessageMax: 1 << 20, Number: 10, HurryLargeBodies: true,
		Scrub: &Scrub{BytesPerSecond: -1},
	}
	utf16LE := "\xff\xfe" + strings.Join(strings.Split(text, ""), "\x00") + "\x00"
	for _, saved := range []string{
		text, "\uFEFF" + strings.ReplaceAll(text, "\n", "\r\n"), utf16LE, "---\n" + text + "---\n",
	} {
		var got File
		if err := Decode("n.yaml", []byte(saved), &got); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q: got %+v, %v", saved, got, err)
		}
	}
	for saved, cause := range map[string]string{
		"  name: a\ndata: b\n": "[2:1]", "# a\n": "is empty",
		text + "---\nmemory: 1GiB\n": "a second document", text + "...\nname: n2\n": "a second document",
	} {
		if err := Decode("n.yaml", []byte(saved), new(File)); err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("%q: got %v, want %q", saved, err, cause)
		}
	}
}

// TestNodeFileValues is TestManifestValues for node files.
func TestNodeFileValues(t *testing.T) {
	for text, want := range map[string]string{
		"messageMax: lots\n": "[1:13] messageMax is lots; it has to be a number of bytes, as 65536, 64KiB or 2GiB",
		"trust: yes\n":       "[1:8] trust is yes; it has to be a list",
		"trust: [a]\n":       "[1:9] trust[0] is a; it has to be fields with values",
	} {
		var f File
		if err := Decode("n.yaml", []byte(text), &f); err == nil || !strings.HasPrefix(err.Error(), "n.yaml: "+want) {
			t.Errorf("%q: %v\nwant %s", text, err, want)
		}
	}
}
