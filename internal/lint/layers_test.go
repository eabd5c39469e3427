package lint_test

import (
	"go/ast"
	"go/token"
	"os"
	"path"
	"strconv"
	"strings"
	"testing"
)

// layer lists what a package and its subpackages may import. Test files are exempt. Lists are separated by spaces, and
// each entry includes its subpackages.
type layer struct {
	dir     string // the layer with the longest matching dir applies
	own     string // allowed directories of this module
	foreign string // allowed packages of other modules; "*" for any
	refused string // forbidden packages of the standard library
}

// system lists the standard packages that reach the operating system or are not deterministic.
const system = " os net log syscall math/rand"

// drivers lists the directories that a connector's driver may import.
const drivers = "broker/connector/driver broker/wire broker/wire/amqp/header broker/wire/foreign"

// benchmarks lists the directories that every benchmark with a cluster may import.
const benchmarks = "bench/internal/amqp bench/internal/cluster bench/internal/load bench/internal/report " +
	"bench/internal/runner broker/client broker/control broker/wire internal"

// layerTable lists the layers from the bottom up. No layer imports a higher one.
var layerTable = []layer{
	{"segment", "segment", "github.com/zeebo/xxh3", "time io/fs io/ioutil sync context" + system},
	{"internal/varint", "", "", system},
	{"internal/lists", "", "", system},
	{"internal/redo", "", "github.com/zeebo/xxh3", "time io/fs sync context" + system},
	{"fsync", "fsync internal/redo", "golang.org/x/sys", "net log"},
	{"wal", "wal segment fsync internal/redo", "github.com/klauspost/compress", system},
	{
		"raftstore", "raftstore wal segment fsync internal/varint",
		"go.etcd.io/raft/v3 google.golang.org/protobuf github.com/zeebo/xxh3", system,
	},

	{"internal/text/duration", "", "", system},
	{"internal/text/pattern", "", "", system},
	{"internal/text/timestamp", "", "", system},
	{"broker/control/clusterid", "", "", system},
	{"broker/control/feature", "", "", system},
	{"broker/control/policyfield", "", "", system},
	{"internal/text/input", "internal/text/input internal/text/duration", "go.yaml.in/yaml/v4", "net log"},
	{"internal/host/certs", "internal/text/input", "", "os syscall math/rand"},
	{"internal/text/spelling", "", "", system},
	{"internal/host/memory", "", "", system},
	{"internal/text/shell", "", "", system},
	{"broker/control/extension", "internal/varint", "", system},
	{"broker/wire/routing/rendezvous", "", "", system},
	{"broker/wire/routing", "broker/wire/routing/rendezvous", "", system},
	{"broker/control/password", "", "", system},
	{"broker/control/placement", "", "", "time" + system},
	{"broker/tests/testhook", "fsync", "", system},
	{"broker/cluster/cgroup", "fsync", "", system},
	{"broker/cluster/clocks", "broker/api/status", "", system},
	{"internal/host/mount", "internal/text/input", "golang.org/x/sys/unix", "net log"},
	{"internal/host/slowlock", "", "", system},
	{"internal/host/wait", "", "", system},
	{"internal/host/pause", "", "", system},
	{"internal/host/socket", "", "", "os log"},
	{"internal/host/portclaim", "", "", "os log"},
	{"internal/host/webclient", "internal/host/socket", "", "os log"},
	{"internal/host/asynclog", "internal/host/asynclog", "", "os net syscall"},

	{
		"broker/queue",
		"broker/control/extension broker/queue internal/varint segment",
		"", "time io/fs io/ioutil sync context" + system,
	},
	{
		"broker/control",
		"broker/control broker/control/extension broker/control/placement broker/wire/routing " +
			"broker/control/password internal/text/duration internal/text/pattern internal/text/shell internal/varint",
		"", system,
	},
	{"broker/control/kinds", "broker/control", "", system},
	{"broker/rabbit/rabbitspec", "broker/control broker/wire broker/wire/routing", "", system},
	{"broker/wire/amqp/header", "", "", system},
	{"broker/wire", "broker/wire", "github.com/quic-go/quic-go/quicvarint", system},
	{"broker/wire/foreign", "broker/wire", "", "os log syscall"},
	{"broker/connector/driver", drivers, "", "os log syscall"},
	{"broker/wire/retry", "broker/wire", "", system},
	{"broker/wire/copies", "broker/wire", "", system},
	{"broker/wire/schedule", "broker/wire", "", system},
	{"broker/wire/deaths", "broker/wire", "", system},
	{"broker/wire/headernames", drivers + " broker/wire/compression", "", system},
	{"broker/wire/compression", "broker/wire", "github.com/klauspost/compress github.com/zeebo/xxh3", system},
	{"broker/api/capacity", "broker/control broker/wire broker/api/status", "", system},
	{"broker/queue/traffic", "broker/queue", "", "os net syscall log"},
	{"broker/queue/quota", "broker/control broker/queue broker/wire", "", system},
	{
		"broker/queue/mover",
		"broker/control broker/queue/engine broker/wire/amqp/properties broker/queue/quota broker/queue/traffic " +
			"broker/queue broker/wire broker/api/capacity broker/wire/deaths broker/wire/routing",
		"", "os net syscall math/rand",
	},
	{
		"broker/queue/engine",
		"broker/control broker/queue/traffic broker/queue broker/wire broker/api/capacity " +
			"broker/wire/compression fsync raftstore segment wal",
		"", "os net syscall math/rand",
	},
	{
		"broker/api/status",
		"broker/control broker/wire broker/api/status broker/control/placement broker/wire/routing " +
			"broker/control/kinds internal/text/duration internal/text/shell raftstore",
		"", "os net/http log syscall math/rand",
	},
	{
		"broker/api/harm",
		"broker/control broker/api/status broker/api/capacity broker/control/password broker/wire/routing",
		"", "os net log syscall math/rand",
	},
	{"cmd/weida/internal/archive", "broker/wire", "", system},
	{"broker/endpoint/udp", "internal/host/socket", "golang.org/x/net/ipv4 golang.org/x/sys/unix", "log"},
	{"broker/endpoint/tcp", "internal/host/socket", "golang.org/x/sys/unix", "log"},
	{"broker/endpoint/bodystream", "", "github.com/quic-go/quic-go", system},
	{"broker/endpoint/liveness", "", "github.com/quic-go/quic-go", system},
	{
		"broker/endpoint",
		"broker/endpoint broker/endpoint/bodystream broker/endpoint/liveness broker/endpoint/udp fsync " +
			"internal/text/input internal/host/portclaim",
		"github.com/quic-go/quic-go", "log syscall",
	},
	{
		"broker/endpoint/transport", "broker/endpoint broker/endpoint/bodystream", "github.com/quic-go/quic-go",
		"log syscall math/rand",
	},
	{
		"broker/endpoint/memconn",
		"broker/endpoint broker/endpoint/bodystream broker/endpoint/channel broker/endpoint/transport",
		"github.com/quic-go/quic-go",
		"log syscall math/rand",
	},
	{
		"broker/endpoint/peer", "broker/endpoint/peer broker/wire broker/endpoint broker/endpoint/liveness raftstore segment",
		"github.com/quic-go/quic-go", "os log",
	},
	{"broker/wire/amqp/frame", "", "", system},
	{"broker/rabbit/amqp/credit", "", "", system + " sync context"},
	{"broker/access/passwordcheck", "", "", system},
	{
		"broker/access",
		"broker/endpoint broker/control broker/access/passwordcheck broker/control/password " +
			"broker/wire/routing",
		"", system,
	},
	{"broker/access/clientlimit", "broker/control broker/api/status", "", system},
	{"broker/endpoint/channel", "broker/wire", "github.com/quic-go/quic-go", "net log syscall math/rand"},
	{
		"broker/wire/amqp/properties",
		"broker/wire/amqp/frame broker/wire/deaths broker/wire/routing " + drivers,
		"", system,
	},
	{
		"broker/client", "broker/client broker/wire broker/endpoint broker/endpoint/channel fsync internal/text/input " +
			"internal/text/spelling broker/endpoint/transport broker/endpoint/bodystream broker/endpoint/liveness " +
			"internal/host/memory broker/wire/compression broker/wire/copies broker/wire/amqp/properties " +
			"internal/text/duration internal/text/timestamp",
		"github.com/quic-go/quic-go github.com/zeebo/xxh3", "log syscall",
	},
	{
		"broker/connector",
		"broker/connector broker/connector/driver broker/client broker/control broker/wire broker/endpoint fsync " +
			"broker/wire/amqp/properties internal/text/input broker/wire/copies broker/wire/amqp/header",
		"github.com/zeebo/xxh3", "os log syscall",
	},
	{
		"broker/session/exchange",
		"broker/client broker/control broker/queue broker/wire broker/wire/copies broker/wire/routing " +
			"broker/wire/amqp/properties broker/internal/datadir", "github.com/zeebo/xxh3", system,
	},
	{
		"broker/session",
		"broker/endpoint broker/queue/engine broker/access broker/wire/amqp/properties " +
			"broker/endpoint/bodystream broker/endpoint/channel broker/session/exchange broker/endpoint/liveness " +
			"broker/endpoint/memconn broker/endpoint/transport broker/queue broker/wire fsync broker/api/status " +
			"internal/host/memory broker/wire/compression broker/wire/copies broker/wire/deaths " +
			"broker/access/clientlimit broker/queue/quota raftstore segment wal",
		"github.com/quic-go/quic-go golang.org/x/time/rate", "os syscall",
	},
	{
		"broker/admin/kafkaquorum", "broker/api/status broker/wire",
		"github.com/twmb/franz-go/pkg/kmsg github.com/twmb/franz-go/pkg/kbin github.com/twmb/franz-go/pkg/kerr " +
			"golang.org/x/time/rate", "os syscall",
	},
	{
		"broker/admin/httpapi", "broker/control broker/endpoint broker/wire broker/access internal",
		"github.com/go-json-experiment/json", "os syscall",
	},
	{"broker/api/filter", "broker/client broker/wire broker/api/status internal/text/pattern", "", system},
	{"broker/api/pubresult", "broker/client broker/wire", "", system},
	{
		"broker/admin/httpmsg",
		"broker/client broker/control broker/endpoint broker/session/gateway broker/admin/httpapi " +
			"broker/endpoint/transport broker/wire broker/api/pubresult broker/api/status internal/host/memory " +
			"broker/access/clientlimit broker/wire/headernames",
		"github.com/go-json-experiment/json", "syscall",
	},
	{
		"broker/api/adminclient",
		"broker/client broker/control broker/endpoint broker/wire broker/api/status internal/host/socket " +
			"broker/control/kinds",
		"", "os log",
	},
	{
		"broker/api/specset", "broker/control broker/api/wording broker/control/kinds internal/text/input",
		"", system,
	},
	{"broker/api/wording", "broker/client broker/control broker/wire internal/admin internal/text", "", "log"},
	{
		"broker/rabbit/definitions",
		"broker/control broker/api/specset broker/api/wording broker/control/password " +
			"broker/wire/routing broker/rabbit/rabbitspec internal/text",
		"", system,
	},
	{
		"broker/rabbit/declare", // it knows no frames
		"broker/control broker/endpoint broker/access broker/admin/httpapi broker/wire " +
			"broker/api/adminclient broker/rabbit/definitions broker/wire/routing broker/rabbit/rabbitspec " +
			"broker/api/harm broker/api/status internal/text/shell",
		"golang.org/x/time/rate", "os syscall",
	},
	{
		"broker/rabbit/rabbitapi",
		"broker/client broker/control broker/internal broker/wire internal/admin broker/control/kinds " +
			"internal/protocol internal/text broker/rabbit/rabbitspec",
		"github.com/go-json-experiment/json", "os log syscall",
	},
	{
		"broker/rabbit/amqp",
		"broker/client broker/control broker/endpoint broker/internal broker/queue broker/wire " +
			"broker/api/status internal/host/memory broker/wire/copies broker/wire/deaths " +
			"broker/wire/routing broker/rabbit/rabbitspec internal/text/spelling",
		"golang.org/x/time/rate", "syscall",
	},
	{ // broker/admin is above every package in broker/internal but operations
		"broker/internal",
		"broker/client broker/connector broker/control broker/endpoint broker/queue/engine broker/internal broker/endpoint/peer " +
			"broker/queue broker/wire fsync broker/api/status broker/control/placement broker/cluster/cgroup " +
			"internal/host/memory broker/wire/copies broker/wire/deaths broker/wire/routing " +
			"broker/api/filter broker/api/capacity raftstore segment wal",
		"github.com/quic-go/quic-go github.com/zeebo/xxh3 golang.org/x/time/rate", "syscall",
	},
	{
		"broker/access/sso",
		"broker/control broker/access broker/internal/datadir broker/admin/httpapi broker/api/status " +
			"internal/host/webclient internal/text/input fsync",
		"github.com/coreos/go-oidc/v3 github.com/go-jose/go-jose/v4 golang.org/x/time/rate", "os syscall",
	},
	{"broker/operations/activity", "broker/api/status", "", "os net syscall log"},
	{
		"broker/operations", "broker raftstore wal fsync internal",
		"github.com/go-json-experiment/json github.com/prometheus/procfs", "syscall",
	},
	{
		"broker", "broker raftstore wal segment fsync internal",
		"github.com/quic-go/quic-go github.com/zeebo/xxh3 github.com/prometheus/client_golang " +
			"github.com/go-json-experiment/json golang.org/x/time/rate",
		"syscall",
	},

	{
		"cmd", "cmd broker raftstore wal segment fsync internal",
		"github.com/spf13 github.com/vbauerster/mpb/v8 golang.org/x/sys", "",
	},
	{"cmd/weida/internal", "cmd/weida/internal broker raftstore wal fsync internal", "golang.org/x/sys", ""}, // no cobra
	{"cmd/weida/internal/container/tools", "cmd/weida/internal/container/ready internal/host/wait", "mvdan.cc/sh/v3", ""},
	{
		"cmd/weida/internal/login", "cmd/weida/internal/exit fsync internal",
		"golang.org/x/oauth2 github.com/go-jose/go-jose/v4", "",
	},
	{"broker/connector/rabbitmq", drivers, "github.com/rabbitmq/amqp091-go", "os log"},
	{"broker/connector/amqp", drivers, "github.com/Azure/go-amqp", "os log"},
	{"broker/connector/kafka", drivers, "github.com/twmb/franz-go", "os log"},
	{"broker/connector/jetstream", drivers, "github.com/nats-io/nats.go github.com/nats-io/nkeys", "os log"},
	{"bench/internal/load", "", "github.com/HdrHistogram/hdrhistogram-go", ""},
	{"bench/internal/amqp", "bench/internal/load", "github.com/rabbitmq/amqp091-go golang.org/x/sync/errgroup", "os"},
	{"bench/internal/flood", "bench/internal/load", "github.com/rabbitmq/amqp091-go", "os"},
	{"bench/internal/report", "internal/text/input", "golang.org/x/sys/unix", ""},
	{
		"bench/internal/runner", "bench/internal/load bench/internal/report fsync fuzz/powercut",
		"github.com/spf13 golang.org/x/sys/unix golang.org/x/sync/errgroup", "",
	},
	{"bench/internal/cluster", benchmarks, "", ""},
	{"bench/internal/drivers", benchmarks, "golang.org/x/sync/errgroup", ""},
	{ // the subjects; only the program itself links the broker
		"bench/internal", benchmarks + " bench/internal/drivers bench/internal/flood bench/internal/store " +
			"bench/internal/traffic broker/endpoint broker/queue fsync fuzz/powercut raftstore segment wal",
		"github.com/HdrHistogram/hdrhistogram-go github.com/rabbitmq/amqp091-go github.com/spf13/cobra " +
			"golang.org/x/sys/unix golang.org/x/sync/errgroup github.com/klauspost/compress/s2",
		"",
	},
	{"bench", "bench broker internal", "github.com/spf13/cobra go.yaml.in/yaml/v4", ""},
	{
		"bench/nats", "bench/internal/load fuzz/testbed/testca",
		"github.com/nats-io/nats.go golang.org/x/sync/errgroup", "",
	},
	{"examples", "broker", "", ""},
	{"clients", "", "", ""},
	{"fuzz/testbed/inprocess", "broker raftstore fsync internal", "", ""},
	{"fuzz/testbed/virtual", "internal/host/socket broker/wire/compression", "", ""},
	{"fuzz/testbed/testseed", "fuzz/testbed/tier", "", ""},
	{"fuzz/testbed", "internal broker raftstore wal segment fsync", "*", ""},
	{"fuzz", "fuzz internal broker raftstore wal segment fsync", "*", ""},
}

// TestLayers checks that every package imports only what layerTable allows.
func TestLayers(t *testing.T) { check(t, layers) }

func layers(s *source) []finding {
	if s.test() {
		return nil
	}
	l, ok := layerOf(s)
	if !ok {
		return []finding{{s.name, 1, "package " + s.dir() + " has no layer in internal/lint/layers_test.go"}}
	}
	var list []finding
	for _, spec := range s.file.Imports {
		p := importPath(spec)
		if why := l.violation(p); why != "" {
			list = append(list, s.at(spec.Pos(), "%s imports %s: %s", s.dir(), p, why))
		}
	}
	return list
}

func layerOf(s *source) (best layer, ok bool) {
	for _, l := range layerTable {
		if s.in(l.dir) && len(l.dir) >= len(best.dir) {
			best, ok = l, true
		}
	}
	return best, ok
}

// violation returns why the layer may not import package p, or "" if it may.
func (l layer) violation(p string) string {
	if own, ok := strings.CutPrefix(p, module+"/"); ok {
		if within(own, "fuzz/testbed") && !within(l.dir, "fuzz/testbed fuzz/testbed/testseed bench fuzz") {
			return "the test bed is not part of the product"
		}
		if within(own, "internal/connectors") && !within(l.dir, "cmd fuzz") {
			return "only the command links the client libraries of other brokers"
		}
		// These have only a table, a loop, a mutex or a timer. Whoever may know the codes may know their causes.
		open := within(own, "internal/host/wait internal/lists") ||
			within(own, "broker/control/feature broker/control/policyfield internal/host/slowlock "+
				"broker/cluster/clocks broker/control/clusterid internal/host/pause") ||
			within(own, "broker/wire/retry broker/wire/schedule") && within("broker/wire", l.own)
		if !within(own, l.own) && !open {
			return "not a lower layer"
		}
		return ""
	}
	if strings.Contains(strings.Split(p, "/")[0], ".") {
		if !within(p, l.foreign) {
			return "not a dependency of this layer"
		}
		return ""
	}
	if within(p, l.refused) {
		return "forbidden in this layer"
	}
	return ""
}

// within reports whether p is one of the packages or a subpackage of one.
func within(p, packages string) bool {
	for _, q := range strings.Fields(packages) {
		if q == "*" || p == q || strings.HasPrefix(p, q+"/") {
			return true
		}
	}
	return false
}

// fileCalls are the functions of package os that reach the file system.
var fileCalls = words(`Chdir Chmod Chown Chtimes CopyFS Create CreateTemp DirFS Lchown Link Lstat Mkdir MkdirAll
	MkdirTemp NewFile Open OpenFile OpenInRoot OpenRoot ReadDir ReadFile Readlink Remove RemoveAll Rename Stat Symlink
	Truncate WriteFile`)

// TestFileCalls keeps file-system calls in package fsync, so that one place decides what is durable, and so that memfs
// and faultfs see everything the store does. Commands, benchmarks, the test beds and the rigs are exempt. So is
// internal/text/input, which reads users' files and follows their links.
func TestFileCalls(t *testing.T) { check(t, fileSystem) }

func fileSystem(s *source) []finding {
	if s.test() || s.in("fsync", "cmd", "bench", "fuzz", "fuzz/testbed", "internal/text/input", "broker/brokertest") {
		return nil
	}
	var list []finding
	for _, c := range s.selectors() {
		walks := c.pkg == "path/filepath" && words("Walk WalkDir Glob EvalSymlinks")[c.name]
		if c.pkg == "os" && fileCalls[c.name] || walks || c.pkg == "io/ioutil" {
			list = append(list, s.at(c.pos, "%s.%s: file-system calls belong to package fsync", c.pkg, c.name))
		}
	}
	return list
}

// TestSockets keeps the sockets of nodes and clients in three packages, which give no simulated address to the kernel.
func TestSockets(t *testing.T) { check(t, sockets) }

func sockets(s *source) (list []finding) {
	// hostTowards asks the kernel for a route, and sends nothing.
	exempt := s.in("broker/endpoint/udp", "broker/endpoint/tcp") || s.name == "broker/cluster/address.go"
	if s.test() || exempt || !s.in("broker", "broker/api/adminclient") {
		return nil
	}
	for _, c := range s.selectors() {
		opens := strings.HasPrefix(c.name, "Dial") || strings.HasPrefix(c.name, "Listen") && c.name != "Listener"
		if opens && (c.pkg == "net" || c.pkg == "crypto/tls") {
			list = append(list, s.at(c.pos, "%s.%s: use package internal/host/socket", c.pkg, c.name))
		}
	}
	return list
}

// Functions of packages time and fmt that the core must not call.
var (
	clocks = words("Now Since Until Sleep After AfterFunc Tick NewTicker NewTimer")
	prints = words("Print Printf Println")
)

// inCore reports whether the file belongs to the deterministic core, which gets its clock and randomness from its
// caller and starts no goroutines outside goroutineFiles.
func inCore(s *source) bool {
	return !s.test() && !s.in("wal/simplelog") && // it is an owner of logs, as a node is
		s.in("segment", "wal", "raftstore", "broker/queue", "broker/control", "broker/queue/engine")
}

// goroutineFiles are the name prefixes of the files that start raftstore's goroutines and its ticker.
var goroutineFiles = []string{"raftstore/host", "raftstore/internal/base/pool"}

// TestCoreIsDeterministic forbids clocks, goroutines, global randomness and printing in the core.
func TestCoreIsDeterministic(t *testing.T) { check(t, deterministic) }

func deterministic(s *source) []finding {
	if !inCore(s) {
		return nil
	}
	var list []finding
	edge := false
	for _, p := range goroutineFiles {
		edge = edge || strings.HasPrefix(s.name, p)
	}
	for _, c := range s.selectors() {
		switch {
		case c.pkg == "time" && clocks[c.name] && !(edge && c.name == "NewTicker"):
			list = append(list, s.at(c.pos, "time.%s: the core must use an injected clock", c.name))
		case c.pkg == "fmt" && prints[c.name]:
			list = append(list, s.at(c.pos, "fmt.%s: the core returns errors and emits events", c.name))
		}
	}
	for _, spec := range s.file.Imports {
		if p := importPath(spec); strings.HasPrefix(p, "math/rand") {
			list = append(list, s.at(spec.Pos(), "%s: the core must use injected randomness", p))
		}
	}
	if !edge {
		list = append(list, goStatements(s)...)
	}
	return list
}

func goStatements(s *source) []finding {
	var list []finding
	ast.Inspect(s.file, func(n ast.Node) bool {
		if g, ok := n.(*ast.GoStmt); ok {
			list = append(list, s.at(g.Pos(), "go statement: the core must not start goroutines"))
		}
		return true
	})
	return list
}

// TestRulesStayOn checks that only tests and the rigs in fuzz can disable a safety rule. Package fuzz/testbed
// also checks that the binaries it builds contain no such switch.
func TestRulesStayOn(t *testing.T) { check(t, switches) }

func switches(s *source) []finding {
	if strings.HasSuffix(s.name, "_test.go") || s.in("fuzz") {
		return nil
	}
	var list []finding
	for _, c := range s.selectors() {
		if c.name == "SwitchOff" {
			list = append(list, s.at(c.pos, "SwitchOff: only tests and fuzz may disable a rule"))
		}
	}
	name := func(e ast.Expr) bool {
		sel, ok := e.(*ast.SelectorExpr)
		if !ok {
			return false
		}
		id, ok := sel.X.(*ast.Ident)
		return ok && id.Name == "off"
	}
	ast.Inspect(s.file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.AssignStmt:
			for _, e := range n.Lhs {
				if name(e) {
					list = append(list, s.at(e.Pos(), "only tests may disable a rule"))
				}
			}
		case *ast.UnaryExpr:
			if n.Op == token.AND && name(n.X) && path.Base(s.name) != "switchoff.go" {
				list = append(list, s.at(n.Pos(), "only tests and switchoff.go may take the address of a switch"))
			}
		case *ast.BasicLit:
			if strings.Contains(n.Value, "WEIDA_SWITCH_OFF") {
				list = append(list, s.at(n.Pos(), "only tests and fuzz may name the environment variable that disables rules"))
			}
		}
		return true
	})
	return list
}

// TestSwitchedRules checks that fuzz/crash --break can disable each of these safety rules.
func TestSwitchedRules(t *testing.T) {
	text, err := os.ReadFile("fuzz/crash/broken.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, rule := range []string{"flush-before-ack", "body-before-entry", "digest", "directory-flush", "incarnation"} {
		if !strings.Contains(string(text), strconv.Quote(rule)) {
			t.Errorf("fuzz/crash --break does not know %s", rule)
		}
	}
}

func words(s string) map[string]bool {
	m := make(map[string]bool)
	for _, w := range strings.Fields(s) {
		m[w] = true
	}
	return m
}
