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
const drivers = "broker/connector/driver broker/wire internal/rabbitspec/header internal/protocol/foreign"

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
	{"internal/cluster/clusterid", "", "", system},
	{"internal/cluster/feature", "", "", system},
	{"internal/cluster/policyfield", "", "", system},
	{"internal/text/input", "internal/text/input internal/text/duration", "go.yaml.in/yaml/v4", "net log"},
	{"internal/host/certs", "internal/text/input", "", "os syscall math/rand"},
	{"internal/text/spelling", "", "", system},
	{"internal/host/memory", "", "", system},
	{"internal/text/shell", "", "", system},
	{"broker/internal/extension", "internal/varint", "", system},
	{"internal/protocol/rendezvous", "", "", system},
	{"internal/protocol/routing", "internal/protocol/rendezvous", "", system},
	{"internal/protocol/password", "", "", system},
	{"internal/cluster/placement", "", "", "time" + system},
	{"internal/testhook", "fsync", "", system},
	{"internal/host/cgroup", "fsync", "", system},
	{"internal/cluster/clocks", "internal/admin/status", "", system},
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
		"broker/internal/extension broker/queue internal/varint segment",
		"", "time io/fs io/ioutil sync context" + system,
	},
	{
		"broker/control",
		"broker/control broker/internal/extension internal/cluster/placement internal/protocol/routing " +
			"internal/protocol/password internal/text/duration internal/text/pattern internal/text/shell internal/varint",
		"", system,
	},
	{"internal/cluster/kinds", "broker/control", "", system},
	{"internal/rabbitspec", "broker/control broker/wire internal/protocol/routing", "", system},
	{"internal/rabbitspec/header", "", "", system},
	{"broker/wire", "broker/wire", "github.com/quic-go/quic-go/quicvarint", system},
	{"internal/protocol/foreign", "broker/wire", "", "os log syscall"},
	{"broker/connector/driver", drivers, "", "os log syscall"},
	{"internal/protocol/retry", "broker/wire", "", system},
	{"internal/protocol/copies", "broker/wire", "", system},
	{"internal/protocol/schedule", "broker/wire", "", system},
	{"internal/protocol/deaths", "broker/wire", "", system},
	{"internal/protocol/headernames", drivers + " internal/protocol/compression", "", system},
	{"internal/protocol/compression", "broker/wire", "github.com/klauspost/compress github.com/zeebo/xxh3", system},
	{"internal/cluster/capacity", "broker/control broker/wire internal/admin/status", "", system},
	{"broker/internal/traffic", "broker/queue", "", "os net syscall log"},
	{"broker/internal/quota", "broker/control broker/queue broker/wire", "", system},
	{
		"broker/engine/mover",
		"broker/control broker/engine broker/internal/amqp/properties broker/internal/quota broker/internal/traffic " +
			"broker/queue broker/wire internal/cluster/capacity internal/protocol/deaths internal/protocol/routing",
		"", "os net syscall math/rand",
	},
	{
		"broker/engine",
		"broker/control broker/internal/traffic broker/queue broker/wire internal/cluster/capacity " +
			"internal/protocol/compression fsync raftstore segment wal",
		"", "os net syscall math/rand",
	},
	{
		"internal/admin/status",
		"broker/control broker/wire internal/admin/status internal/cluster/placement internal/protocol/routing " +
			"internal/cluster/kinds internal/text/duration internal/text/shell raftstore",
		"", "os net/http log syscall math/rand",
	},
	{
		"internal/admin/harm",
		"broker/control internal/admin/status internal/cluster/capacity internal/protocol/password internal/protocol/routing",
		"", "os net log syscall math/rand",
	},
	{"cmd/weida/internal/archive", "broker/wire", "", system},
	{"broker/internal/udp", "internal/host/socket", "golang.org/x/net/ipv4 golang.org/x/sys/unix", "log"},
	{"broker/internal/tcp", "internal/host/socket", "golang.org/x/sys/unix", "log"},
	{"broker/internal/bodystream", "", "github.com/quic-go/quic-go", system},
	{"broker/internal/liveness", "", "github.com/quic-go/quic-go", system},
	{
		"broker/endpoint",
		"broker/endpoint broker/internal/bodystream broker/internal/liveness broker/internal/udp fsync " +
			"internal/text/input internal/host/portclaim",
		"github.com/quic-go/quic-go", "log syscall",
	},
	{
		"broker/internal/transport", "broker/endpoint broker/internal/bodystream", "github.com/quic-go/quic-go",
		"log syscall math/rand",
	},
	{
		"broker/internal/memconn",
		"broker/endpoint broker/internal/bodystream broker/internal/channel broker/internal/transport",
		"github.com/quic-go/quic-go",
		"log syscall math/rand",
	},
	{
		"broker/peer", "broker/peer broker/wire broker/endpoint broker/internal/liveness raftstore segment",
		"github.com/quic-go/quic-go", "os log",
	},
	{"broker/internal/amqp/frame", "", "", system},
	{"broker/internal/amqp/credit", "", "", system + " sync context"},
	{"broker/internal/passwordcheck", "", "", system},
	{
		"broker/internal/access",
		"broker/endpoint broker/control broker/internal/passwordcheck internal/protocol/password " +
			"internal/protocol/routing",
		"", system,
	},
	{"broker/internal/clientlimit", "broker/control internal/admin/status", "", system},
	{"broker/internal/channel", "broker/wire", "github.com/quic-go/quic-go", "net log syscall math/rand"},
	{
		"broker/internal/amqp/properties",
		"broker/internal/amqp/frame internal/protocol/deaths internal/protocol/routing " + drivers,
		"", system,
	},
	{
		"broker/client", "broker/client broker/wire broker/endpoint broker/internal/channel fsync internal/text/input " +
			"internal/text/spelling broker/internal/transport broker/internal/bodystream broker/internal/liveness " +
			"internal/host/memory internal/protocol/compression internal/protocol/copies broker/internal/amqp/properties " +
			"internal/text/duration internal/text/timestamp",
		"github.com/quic-go/quic-go github.com/zeebo/xxh3", "log syscall",
	},
	{
		"broker/connector",
		"broker/connector broker/connector/driver broker/client broker/control broker/wire broker/endpoint fsync " +
			"broker/internal/amqp/properties internal/text/input internal/protocol/copies internal/rabbitspec/header",
		"github.com/zeebo/xxh3", "os log syscall",
	},
	{
		"broker/internal/exchange",
		"broker/client broker/control broker/queue broker/wire internal/protocol/copies internal/protocol/routing " +
			"broker/internal/amqp/properties broker/internal/datadir", "github.com/zeebo/xxh3", system,
	},
	{
		"broker/internal/session",
		"broker/endpoint broker/engine broker/internal/access broker/internal/amqp/properties " +
			"broker/internal/bodystream broker/internal/channel broker/internal/exchange broker/internal/liveness " +
			"broker/internal/memconn broker/internal/transport broker/queue broker/wire fsync internal/admin/status " +
			"internal/host/memory internal/protocol/compression internal/protocol/copies internal/protocol/deaths " +
			"broker/internal/clientlimit broker/internal/quota raftstore segment wal",
		"github.com/quic-go/quic-go golang.org/x/time/rate", "os syscall",
	},
	{
		"broker/internal/kafkaquorum", "internal/admin/status broker/wire",
		"github.com/twmb/franz-go/pkg/kmsg github.com/twmb/franz-go/pkg/kbin github.com/twmb/franz-go/pkg/kerr " +
			"golang.org/x/time/rate", "os syscall",
	},
	{
		"broker/internal/httpapi", "broker/control broker/endpoint broker/wire broker/internal/access internal",
		"github.com/go-json-experiment/json", "os syscall",
	},
	{"internal/admin/filter", "broker/client broker/wire internal/admin/status internal/text/pattern", "", system},
	{"internal/admin/pubresult", "broker/client broker/wire", "", system},
	{
		"broker/internal/httpmsg",
		"broker/client broker/control broker/endpoint broker/internal/gateway broker/internal/httpapi " +
			"broker/internal/transport broker/wire internal/admin/pubresult internal/admin/status internal/host/memory " +
			"broker/internal/clientlimit internal/protocol/headernames",
		"github.com/go-json-experiment/json", "syscall",
	},
	{
		"internal/admin/adminclient",
		"broker/client broker/control broker/endpoint broker/wire internal/admin/status internal/host/socket " +
			"internal/cluster/kinds",
		"", "os log",
	},
	{
		"internal/admin/specset", "broker/control internal/admin/wording internal/cluster/kinds internal/text/input",
		"", system,
	},
	{"internal/admin/wording", "broker/client broker/control broker/wire internal/admin internal/text", "", "log"},
	{
		"internal/admin/definitions",
		"broker/control internal/admin/specset internal/admin/wording internal/protocol/password " +
			"internal/protocol/routing internal/rabbitspec internal/text",
		"", system,
	},
	{
		"broker/internal/declare", // it knows no frames
		"broker/control broker/endpoint broker/internal/access broker/internal/httpapi broker/wire " +
			"internal/admin/adminclient internal/admin/definitions internal/protocol/routing internal/rabbitspec " +
			"internal/admin/harm internal/admin/status internal/text/shell",
		"golang.org/x/time/rate", "os syscall",
	},
	{
		"broker/internal/rabbitapi",
		"broker/client broker/control broker/internal broker/wire internal/admin internal/cluster/kinds " +
			"internal/protocol internal/text internal/rabbitspec",
		"github.com/go-json-experiment/json", "os log syscall",
	},
	{
		"broker/internal/amqp",
		"broker/client broker/control broker/endpoint broker/internal broker/queue broker/wire " +
			"internal/admin/status internal/host/memory internal/protocol/copies internal/protocol/deaths " +
			"internal/protocol/routing internal/rabbitspec internal/text/spelling",
		"golang.org/x/time/rate", "syscall",
	},
	{ // broker/admin is above every package in broker/internal but operations
		"broker/internal",
		"broker/client broker/connector broker/control broker/endpoint broker/engine broker/internal broker/peer " +
			"broker/queue broker/wire fsync internal/admin/status internal/cluster/placement internal/host/cgroup " +
			"internal/host/memory internal/protocol/copies internal/protocol/deaths internal/protocol/routing " +
			"internal/admin/filter internal/cluster/capacity raftstore segment wal",
		"github.com/quic-go/quic-go github.com/zeebo/xxh3 golang.org/x/time/rate", "syscall",
	},
	{
		"broker/internal/sso",
		"broker/control broker/internal/access broker/internal/datadir broker/internal/httpapi internal/admin/status " +
			"internal/host/webclient internal/text/input fsync",
		"github.com/coreos/go-oidc/v3 github.com/go-jose/go-jose/v4 golang.org/x/time/rate", "os syscall",
	},
	{"broker/internal/activity", "internal/admin/status", "", "os net syscall log"},
	{
		"broker/internal/operations", "broker raftstore wal fsync internal",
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
	{"internal/connectors/rabbitmq", drivers, "github.com/rabbitmq/amqp091-go", "os log"},
	{"internal/connectors/amqp", drivers, "github.com/Azure/go-amqp", "os log"},
	{"internal/connectors/kafka", drivers, "github.com/twmb/franz-go", "os log"},
	{"internal/connectors/jetstream", drivers, "github.com/nats-io/nats.go github.com/nats-io/nkeys", "os log"},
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
		"bench/nats", "bench/internal/load internal/testbed/testca",
		"github.com/nats-io/nats.go golang.org/x/sync/errgroup", "",
	},
	{"examples", "broker", "", ""},
	{"clients", "", "", ""},
	{"internal/testbed/inprocess", "broker raftstore fsync internal", "", ""},
	{"internal/testbed/virtual", "internal/host/socket internal/protocol/compression", "", ""},
	{"internal/testbed/testseed", "internal/testbed/tier", "", ""},
	{"internal/testbed", "internal broker raftstore wal segment fsync", "*", ""},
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
		if within(own, "internal/testbed") && !within(l.dir, "internal/testbed internal/testbed/testseed bench fuzz") {
			return "the test bed is not part of the product"
		}
		if within(own, "internal/connectors") && !within(l.dir, "cmd fuzz") {
			return "only the command links the client libraries of other brokers"
		}
		// These have only a table, a loop, a mutex or a timer. Whoever may know the codes may know their causes.
		open := within(own, "internal/host/wait internal/lists") ||
			within(own, "internal/cluster/feature internal/cluster/policyfield internal/host/slowlock "+
				"internal/cluster/clocks internal/cluster/clusterid internal/host/pause") ||
			within(own, "internal/protocol/retry internal/protocol/schedule") && within("broker/wire", l.own)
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
	if s.test() || s.in("fsync", "cmd", "bench", "fuzz", "internal/testbed", "internal/text/input", "broker/brokertest") {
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
	exempt := s.in("broker/internal/udp", "broker/internal/tcp") || s.name == "broker/internal/cluster/address.go"
	if s.test() || exempt || !s.in("broker", "internal/admin/adminclient") {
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
		s.in("segment", "wal", "raftstore", "broker/queue", "broker/control", "broker/engine")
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

// TestRulesStayOn checks that only tests and the rigs in fuzz can disable a safety rule. Package internal/testbed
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
