package lint_test

import (
	"strings"
	"testing"
)

// subject is a folder with its subfolders. Lists are separated by spaces, and each entry includes its subpackages.
type subject struct {
	dir       string // the subject with the longest matching dir applies
	libraries string // the packages of other modules that it may import; "*" for any
}

const (
	quic     = " github.com/quic-go/quic-go"
	xxh3     = " github.com/zeebo/xxh3"
	rate     = " golang.org/x/time/rate"
	unix     = " golang.org/x/sys"
	jsonV2   = " github.com/go-json-experiment/json"
	compress = " github.com/klauspost/compress"
	jose     = " github.com/go-jose/go-jose/v4"
	yaml     = " go.yaml.in/yaml/v4"
)

// subjects has the order of the tree. A package may import its own subject, and those before it.
var subjects = []subject{
	{"internal", "github.com/moby/sys/mountinfo" + xxh3 + unix + yaml},
	{"segment", xxh3},
	{"fsync", unix},
	{"wal", compress},
	{"raftstore", "go.etcd.io/raft/v3 google.golang.org/protobuf" + xxh3},
	{"broker/internal/datadir", ""},
	{"broker/internal/ownconsumer", ""},
	{"broker/testhook", ""},
	{"broker/wire", quic + "/quicvarint" + compress + xxh3},
	{"broker/endpoint", "golang.org/x/net/ipv4" + quic + unix},
	{"broker/client", quic + xxh3},
	{"broker/control", ""},
	{"broker/api", ""},
	{"broker/nodecall", jsonV2},
	{"broker/queue", ""},
	{"broker/access", "github.com/coreos/go-oidc/v3" + jose + rate},
	{"broker/session", quic + xxh3 + rate},
	{"broker/connector", strings.Join(brokerClients, " ") + " github.com/twmb/franz-go github.com/nats-io/nkeys" + xxh3},
	{"broker/cluster", "github.com/prometheus/procfs" + xxh3 + rate},
	{"broker/admin/httpapi", jsonV2},
	{"broker/rabbit", jsonV2 + rate},
	{"broker/admin", "github.com/prometheus/client_golang github.com/prometheus/procfs github.com/twmb/franz-go" +
		jsonV2 + rate},
	{"broker/internal/nodeparts", ""},
	{"broker", ""},
	{"broker/tests", "*"},
	{"workload", "github.com/HdrHistogram github.com/anishathalye/porcupine github.com/nats-io/nats.go " +
		"github.com/rabbitmq/amqp091-go github.com/Azure/go-amqp golang.org/x/sync" + quic},
	{"examples", ""},
	{"clients", ""},
	{"cmd", "github.com/spf13 golang.org/x/oauth2 mvdan.cc/sh/v3 github.com/nats-io/nats.go" + jose + unix},
	{"fuzz", "*"},
	{"bench", "*"},
}

// system lists the standard packages that reach the operating system or are not deterministic.
const system = " os net log syscall math/rand"

// refusedImports has the packages that a folder must not import, although the order allows them. The longest matching
// folder applies. The store and the state machines must stay deterministic, and a client needs no store.
var refusedImports = map[string]string{
	"segment":              "time io/fs sync context" + system,
	"fsync":                "net log weida/segment",
	"wal":                  system,
	"raftstore":            system,
	"broker/wire":          "os log syscall math/rand weida/wal weida/raftstore",
	"broker/client":        "log syscall weida/wal weida/raftstore",
	"broker/control":       "weida/wal weida/raftstore weida/broker/client" + system,
	"broker/queue":         "time io/fs sync context weida/wal weida/raftstore weida/broker/client" + system,
	"broker/queue/engine":  "os net syscall math/rand weida/broker/wire/amqp",
	"broker/queue/mover":   "os net syscall math/rand",
	"broker/queue/pool":    "time" + system,
	"broker/queue/quota":   system,
	"broker/queue/search":  system,
	"broker/queue/traffic": "os net syscall log",
	"cmd/weida/internal":   "github.com/spf13",
}

// TestSubjects checks the imports of all sources but tests.
func TestSubjects(t *testing.T) { check(t, layers) }

func layers(s *source) (list []finding) {
	if s.test() {
		return nil
	}
	if rankOf(s.dir()) < 0 {
		return []finding{{s.name, 1, "package " + s.dir() + " has no subject in internal/lint/subjects_test.go"}}
	}
	for _, spec := range s.file.Imports {
		if why := violation(s.dir(), importPath(spec)); why != "" {
			list = append(list, s.at(spec.Pos(), "%s imports %s: %s", s.dir(), importPath(spec), why))
		}
	}
	return list
}

// rankOf returns the index of a folder's subject, or -1.
func rankOf(dir string) int {
	rank := -1
	for i, s := range subjects {
		if within(dir, s.dir) && (rank < 0 || len(s.dir) > len(subjects[rank].dir)) {
			rank = i
		}
	}
	return rank
}

// violation returns why a folder may not import a package, or "" if it may.
func violation(dir, imported string) string {
	var closest string
	for folder := range refusedImports {
		if within(dir, folder) && len(folder) > len(closest) {
			closest = folder
		}
	}
	own, isOwn := strings.CutPrefix(imported, module+"/")
	isLibrary := strings.Contains(strings.Split(imported, "/")[0], ".")
	switch {
	case within(imported, refusedImports[closest]):
		return "forbidden in this folder"
	case isOwn && inTests(own) && !inTests(dir) && !within(dir, "fuzz bench"):
		return "only tests and rigs may import from a folder tests"
	case isOwn && rankOf(own) > rankOf(dir):
		return "a later subject"
	case isLibrary && !within(imported, subjects[rankOf(dir)].libraries):
		return "not a dependency of this subject"
	}
	return ""
}

// inTests reports whether a folder is, or is below, one with the name tests.
func inTests(dir string) bool { return strings.Contains("/"+dir+"/", "/tests/") }

func TestRuleForFoldersOfTests(t *testing.T) {
	cases := map[string]bool{"cmd/weida": false, "workload": false, "broker/tests/a": true, "fuzz": true}
	for dir, allowed := range cases {
		if why := violation(dir, module+"/broker/tests/b"); (why == "") != allowed {
			t.Errorf("an import by %s gives %q", dir, why)
		}
	}
}
