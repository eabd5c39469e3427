package lint_test

import (
	"strings"
	"testing"
)

// TestRules gives each source rule examples that break it and similar examples that do not.
func TestRules(t *testing.T) {
	type row struct {
		rule func(*source) []finding
		name string
		text string
		want string // part of the finding; empty for none
	}
	for _, r := range []row{
		{layers, "segment/a.go", `import "weida/fsync"`, "a later subject"},
		{layers, "segment/a.go", `import "os"`, "forbidden"},
		{layers, "segment/rules/a.go", `import "time"`, "forbidden"},
		{layers, "segment/a.go", `import "encoding/binary"`, ""},
		{layers, "segment/a_test.go", `import "os"`, ""},
		{layers, "fsync/a.go", `import "weida/segment"`, "forbidden"},
		{layers, "fsync/memfs/a.go", `import "weida/fsync"`, ""},
		{layers, "wal/a.go", `import "weida/raftstore"`, "a later subject"},
		{layers, "wal/a.go", `import "go.etcd.io/raft/v3"`, "not a dependency"},
		{layers, "wal/a.go", `import "weida/segment"`, ""},
		{layers, "raftstore/a.go", `import "github.com/quic-go/quic-go"`, "not a dependency"},
		{layers, "raftstore/a.go", `import "net/netip"`, "forbidden"},
		{layers, "raftstore/a.go", `import "weida/broker"`, "a later subject"},
		{layers, "broker/queue/a.go", `import "weida/wal"`, "forbidden"},
		{layers, "broker/queue/a.go", `import "time"`, "forbidden"},
		{layers, "broker/wire/a.go", `import "github.com/quic-go/quic-go"`, "not a dependency"},
		{layers, "broker/wire/a.go", `import "github.com/quic-go/quic-go/quicvarint"`, ""},
		{layers, "broker/client/a.go", `import "weida/wal"`, "forbidden"},
		{layers, "broker/client/a.go", `import "weida/broker"`, "a later subject"},
		{layers, "broker/a.go", `import "weida/broker/queue"`, ""},
		{layers, "broker/a.go", `import "github.com/spf13/cobra"`, "not a dependency"},
		{layers, "internal/lists/a.go", `import "weida/fsync"`, "a later subject"},
		{layers, "broker/admin/httpapi/a.go", `import "weida/broker/rabbit/declare"`, "a later subject"},
		{layers, "broker/rabbit/declare/a.go", `import "weida/broker/admin/httpapi"`, ""},
		{layers, "cmd/weida/a.go", `import "weida/fuzz/testbed"`, "a later subject"},
		{layers, "elsewhere/a.go", ``, "no subject"},

		{fileSystem, "wal/a.go", "import \"os\"\nvar _ = os.Open", "belong to package fsync"},
		{fileSystem, "wal/a.go", "import o \"os\"\nvar _ = o.Rename", "belong to package fsync"},
		{fileSystem, "broker/a.go", "import \"path/filepath\"\nvar _ = filepath.WalkDir", "belong to package fsync"},
		{fileSystem, "broker/a.go", "import \"os\"\nvar _ = os.Getenv", ""},
		{fileSystem, "fsync/a.go", "import \"os\"\nvar _ = os.Open", ""},
		{fileSystem, "wal/a_test.go", "import \"os\"\nvar _ = os.Open", ""},

		{sockets, "broker/a.go", "import \"net\"\nvar _ = net.Listen", "internal/host/socket"},
		{sockets, "broker/a.go", "import \"crypto/tls\"\nvar _ tls.Dialer", "internal/host/socket"},
		{sockets, "broker/a.go", "import \"net\"\nvar _ net.Listener", ""},

		{deterministic, "wal/a.go", "import \"time\"\nvar _ = time.Now", "injected clock"},
		{deterministic, "wal/a.go", "import \"time\"\nvar _ = time.Second", ""},
		{deterministic, "broker/queue/a.go", "func f() { go f() }", "go statement"},
		{deterministic, "segment/a.go", `import "math/rand/v2"`, "randomness"},
		{deterministic, "raftstore/shard.go", "func f() { go f() }", "go statement"},
		{deterministic, "raftstore/host.go", "func f() { go f() }", ""},
		{deterministic, "raftstore/host.go", "import \"time\"\nvar _ = time.Now", "injected clock"},
		{deterministic, "raftstore/host.go", "import \"time\"\nvar _ = time.NewTicker", ""},
		{deterministic, "wal/a.go", "import \"fmt\"\nvar _ = fmt.Println", "events"},
		{deterministic, "broker/a.go", "func f() { go f() }", ""},

		{switches, "broker/a.go", "import \"weida/wal\"\nvar _ = wal.SwitchOff", "only tests"},
		{switches, "wal/a.go", "func f() { off.gate = true }", "only tests"},
		{switches, "wal/a.go", "var x = &off.gate", "switchoff.go"},
		{switches, "wal/a.go", "const s = \"WEIDA_SWITCH_OFF\"", "only tests"},
		{switches, "wal/switchoff.go", "var x = &off.gate", ""},
		{switches, "wal/a_test.go", "func f() { off.gate = true }", ""},

		{denseForms, "wal/a.go", "func f() { if open(); refused != nil {} }", "line of its own"},
		{denseForms, "wal/a.go", "func f() { if n++; n > 1 {} }", "line of its own"},
		{denseForms, "wal/a.go", "func f() { if h.long = long; long {} }", "line of its own"},
		{denseForms, "wal/a.go", "func f() { if n = g(); n > 1 {} }", "line of its own"},
		{denseForms, "wal/a.go", "func f() { if n := g(); n > 1 {} }", ""},
		{denseForms, "wal/a.go", "func f() { if n, err = g(); err != nil {} }", ""},
		{denseForms, "wal/a.go", "var _ = a && b || c", "brackets"},
		{denseForms, "wal/a.go", "var _ = a || b && c", "brackets"},
		{denseForms, "wal/a.go", "var _ = (a && b) || c", ""},

		{severalFields, "wal/a.go", "func f() { j.running, j.again = false, false }", "each field"},
		{severalFields, "wal/a.go", "func f() { b.head, b.tail = b.tail, chunk{} }", "each field"},
		{severalFields, "wal/a.go", "func f() { n, b.rows[i], b.last = 1, row, i }", "each field"},
		{severalFields, "wal/a.go", "func f() { b.head, b.tail = b.tail, b.head }", ""},
		{severalFields, "wal/a.go", "func f() { h.rows[i], h.rows[j] = h.rows[j], h.rows[i] }", ""},
		{severalFields, "wal/a.go", "func f() { b.head, b.tail = split() }", ""},
		{severalFields, "wal/a.go", "func f() { rest, b.head = b.head, nil }", ""},
		{severalFields, "wal/a.go", "func f() { first, last := b.head, b.tail }", ""},
	} {
		s, err := parse(r.name, []byte("package wal\n\n"+r.text+"\n"))
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, f := range r.rule(s) {
			got = append(got, f.String())
		}
		all := strings.Join(got, "\n")
		if r.want == "" && all != "" || r.want != "" && !strings.Contains(all, r.want) {
			t.Errorf("%s:\n%s\nfound %q, want %q", r.name, r.text, all, r.want)
		}
	}
}
