//go:build system

// Package openapi lets schemathesis compare a real cluster with docs/reference/openapi.yaml. It has only this test,
// which belongs to the long tier.
package openapi

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"go.yaml.in/yaml/v4"

	"weida/broker"
	"weida/broker/control"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/testseed"
	"weida/fuzz/testbed/tier"
)

var (
	examples = flag.Int("examples", 40, "the random requests for each operation, beside those at the schema's boundaries")
	only     = flag.String("only", "", "a regular expression for the operations to test, such as 'POST /v1/exchanges'")
)

const description = "../../docs/reference/openapi.yaml"

// setup is what hooks.py learns from the test.
type setup struct {
	Seed       uint64            `json:"seed"`
	URL        string            `json:"url"`        // of the first node's api port
	Authority  string            `json:"authority"`  // the file that verifies this port
	Silent     string            `json:"silent"`     // the test's own socket, which every added node gets as its address
	Tokens     map[string]string `json:"tokens"`     // by role
	Log        string            `json:"log"`        // the file that gets each response's status and operation
	Connection string            `json:"connection"` // the name of an AMQP connection that a request may close
}

// No request gets the status 500 or an answer that differs from the description, and every operation succeeds at least
// once.
func TestSchemathesis(t *testing.T) {
	tier.Long(t)
	c, dir := startCluster(t), t.TempDir()
	silent, err := net.ListenPacket("udp", "127.0.0.1:0")
	c.Check(err)
	defer silent.Close()
	s := setup{
		Seed: testseed.First(t), URL: fmt.Sprint("https://", c.Nodes[0].APIAddr()), Silent: silent.LocalAddr().String(),
		Authority: filepath.Join(dir, "ca.pem"), Tokens: addClients(c), Log: filepath.Join(dir, "statuses"),
		Connection: keepConnection(c),
	}
	encoded, err := json.Marshal(s)
	c.Check(err)
	authority, err := c.Admin(0).Authority(c.Ctx)
	c.Check(err)
	c.Check(os.WriteFile(s.Authority, []byte(authority), 0o600))

	here, err := os.Getwd()
	c.Check(err)
	args := []string{
		"--no-color", "--config-file", filepath.Join(here, "schemathesis.toml"), "run", filepath.Join(here, description),
		"--url", s.URL, "--tls-verify", s.Authority,
		"--seed", fmt.Sprint(s.Seed), "--max-examples", fmt.Sprint(*examples),
	}
	if *only != "" {
		args = append(args, "--include-name-regex", *only)
	}
	cmd := exec.CommandContext(t.Context(), "schemathesis", args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, t.Output(), t.Output()
	cmd.Env = append(cmd.Environ(), "WEIDA_OPENAPI_SETUP="+string(encoded), "SCHEMATHESIS_HOOKS="+here+"/hooks.py",
		"PYTHONDONTWRITEBYTECODE=1", "PYTHONHASHSEED=0", "no_proxy=*")
	if err := cmd.Run(); err != nil {
		t.Errorf("schemathesis: %v", err)
	}
	checkStatuses(c, s.Log)
}

// startCluster starts three nodes. A fourth is stopped, and has the only replica of the queues lost0 to lost2. The
// nodes have no drivers, so no connector can reach a server.
func startCluster(t *testing.T) *inprocess.Cluster {
	files := t.TempDir()
	c := inprocess.Start(t, 3, inprocess.AdminPort, func(c *broker.Config) {
		c.API, c.Connectors, c.Zone = "127.0.0.1:0", files, "a"
		c.AMQP = broker.AMQPListener{Listen: "127.0.0.1:0", Guest: true}
	})
	c.Check(os.WriteFile(filepath.Join(files, "lines"), []byte("one\ntwo\n"), 0o600))
	c.Until("the version rises", func() bool { return c.Any().Registry().ClusterVersion == control.MaxClusterVersion })
	on := func(nodes ...string) control.QueueSpec {
		return control.QueueSpec{Replicas: len(nodes), Placement: control.PlacementSpec{Nodes: nodes}}
	}
	orders := on("n1", "n2", "n3")
	orders.Delivery = control.DeliveryPolicy{DeadLetterQueue: "dead", MaxAttempts: 2}
	full := on("n1")
	full.Limits.Messages = 2
	c.MakeQueue("dead", on("n1", "n2", "n3"))
	orders.History.Bytes = 1 << 20
	c.MakeQueue("orders", orders)
	c.MakeQueue("eu/remote", on("n2"))
	c.MakeQueue("full", full)
	c.MakeExchange("all", control.ExchangeFanout, control.Binding{Queue: "orders"}, control.Binding{Queue: "full"})
	c.MakeExchange("empty", control.ExchangeDirect)
	c.MakeExchange("eu/events", control.ExchangeTopic, control.Binding{Queue: "orders", Key: "#"},
		control.Binding{Queue: "eu/remote", Key: "order.*"}, control.Binding{Exchange: "all", Key: "order.#.all"})
	c.Change(control.Mutation{
		Verb: control.Apply, Kind: control.KindConnector, Name: "import", Connector: &control.ConnectorSpec{
			Protocol: "file", Direction: "source", Address: "lines", Queue: "orders", Evidence: "stored:flushed",
			Loss: "none", Policy: map[string]string{"node": "n1"},
		},
	})

	c.Change(control.Mutation{
		Verb: control.Apply, Kind: control.KindQueueDefaults, Name: "jobs",
		QueueDefaults: &control.QueueDefaultsSpec{Match: "jobs.*", Queue: control.DefaultValues{Replicas: 1}},
	})
	c.Change(control.Mutation{Verb: control.Apply, Kind: control.KindPool, Name: "shared", Pool: new(control.PoolSpec)})
	c.Change(control.Mutation{
		Verb: control.Apply, Kind: control.KindQuota, Name: "team", Quota: &control.QuotaSpec{Match: "team.*", Queues: 10},
	})
	c.Change(control.Mutation{
		Verb: control.Apply, Kind: control.KindDefinition, Name: "shop",
		Definition: &control.DefinitionSpec{Type: "vhost", VirtualHost: "shop", Value: "{}"},
	})
	c.Change(control.Mutation{
		Verb: control.Apply, Kind: control.KindIssuer, Name: "company",
		Issuer: &control.IssuerSpec{URL: "https://127.0.0.1:0", Audience: "weida"},
	})

	c.Join("n4")
	for i := range 3 {
		c.MakeQueue(fmt.Sprint("lost", i), on("n4"))
	}
	c.Stop(3)
	for i := range 3 {
		c.ApplyQueue(fmt.Sprint("lost", i), control.QueueSpec{}) // so that a recovery may place it elsewhere
	}
	return c
}

// keepConnection opens an AMQP connection, opens it again whenever it is closed, and returns its name.
func keepConnection(c *inprocess.Cluster) string {
	const name = "worker"
	url := fmt.Sprint("amqp://", c.Nodes[0].AMQPAddr())
	go func() {
		for c.T.Context().Err() == nil {
			conn, err := amqp091.DialConfig(url, amqp091.Config{Properties: amqp091.Table{"connection_name": name}})
			if err != nil {
				return
			}
			select {
			case <-conn.NotifyClose(make(chan *amqp091.Error, 1)): //nolint:errcheck // any end leads to a new connection
			case <-c.T.Context().Done():
				_ = conn.Close()
			}
		}
	}()
	return name
}

// addClients adds a client for each role, named like it, and returns their tokens.
func addClients(c *inprocess.Cluster) map[string]string {
	some := []string{"orders", "dead", "eu/*", "scratch*"}
	tokens := make(map[string]string)
	for _, spec := range []control.ClientSpec{{Role: control.AdminRole}, {Role: control.ViewerRole}, {
		Role: control.ClientRole, Publish: some, Consume: some, Admin: some,
		Exchanges: control.ExchangePermissions{Publish: some, Consume: some, Admin: some},
	}} {
		tokens[spec.Role] = control.TokenPrefix + strings.Repeat(strings.ToUpper(spec.Role), 8)
		spec.Fingerprint = c.Identity("role-" + spec.Role).Fingerprint().String()
		spec.Tokens = []control.Token{{Name: "t1", Hash: control.HashToken(tokens[spec.Role])}}
		c.Change(control.Mutation{Verb: control.Apply, Kind: control.KindClient, Name: spec.Role, Client: &spec})
	}
	return tokens
}

// checkStatuses logs the statuses of each operation. It fails for one that has never succeeded, because schemathesis
// has then checked only its refusals.
func checkStatuses(c *inprocess.Cluster, log string) {
	lines, err := os.ReadFile(log)
	c.Check(err)
	counts := make(map[string]map[string]int)
	for line := range strings.Lines(string(lines)) {
		status, operation, _ := strings.Cut(strings.TrimSpace(line), " ")
		if counts[operation] == nil {
			counts[operation] = make(map[string]int)
		}
		counts[operation][status]++
	}
	text, err := os.ReadFile(description)
	c.Check(err)
	var api struct {
		Paths map[string]map[string]yaml.Node
	}
	c.Check(yaml.Unmarshal(text, &api))
	for _, path := range slices.Sorted(maps.Keys(api.Paths)) {
		for _, method := range slices.Sorted(maps.Keys(api.Paths[path])) {
			operation := strings.ToUpper(method) + " " + path
			statuses := counts[operation]
			if statuses == nil && *only != "" {
				continue
			}
			c.T.Log(operation, statuses)
			if statuses["200"]+statuses["201"]+statuses["202"] == 0 {
				c.T.Errorf("%s never succeeded; give it valid values in hooks.py", operation)
			}
		}
	}
}
