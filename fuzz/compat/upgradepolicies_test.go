//go:build full

package compat

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/fuzz/testbed/tier"
	"weida/internal/host/wait"
	"weida/internal/lists"
)

// importedDefinitions are for the virtual host /. The host shop gets stored policies.
const importedDefinitions = `{"policies":[
	{"vhost":"/","name":"all","pattern":".*","definition":{"dead-letter-exchange":"dlx","alternate-exchange":"dlx"}},
	{"vhost":"/","name":"jobs","pattern":"^jobs\\.","apply-to":"queues","priority":1,
		"definition":{"max-length":1000000,"overflow":"reject-publish","dead-letter-exchange":"dlx"}},
	{"vhost":"/","name":"eu","pattern":"-eu$","priority":2,"definition":{"message-ttl":3600000}},
	{"vhost":"/","name":"dead","pattern":"^(dead|dlx)$","priority":3,"definition":{"max-length-bytes":1000000000}}],
	"permissions":[{"vhost":"/","user":"jobs","configure":"","write":"","read":"^jobs"}],
	"queues":[{"vhost":"/","name":"dead","durable":true},{"vhost":"/","name":"mail-eu","durable":true},
		{"vhost":"/","name":"jobs.load","durable":true,"arguments":{"x-max-length":2000000}}],
	"exchanges":[{"vhost":"/","name":"dlx","type":"fanout","durable":true},
		{"vhost":"/","name":"events","type":"topic","durable":true}],
	"bindings":[{"vhost":"/","source":"dlx","destination":"dead","destination_type":"queue"}]}`

// shopWrites are the requests of a tool such as Terraform. A repetition changes nothing.
var shopWrites = []string{
	`PUT vhosts/shop {"default_queue_type":"quorum"}`,
	`PUT policies/shop/p {"pattern":"^orders","definition":{"message-ttl":3600000,"delivery-limit":5,` +
		`"dead-letter-exchange":"","dead-letter-routing-key":"dead","alternate-exchange":"other"}}`,
	`PUT operator-policies/shop/cap {"pattern":"","apply-to":"queues","definition":{"max-length":5000}}`,
	`PUT queues/shop/dead {"durable":true}`, `PUT exchanges/shop/orders {"type":"topic","durable":true}`,
	`PUT queues/shop/orders {"durable":true,"arguments":{"x-message-ttl":7200000,"x-max-length":9000}}`,
}

// TestUpgradeKeepsPolicies upgrades a stopped cluster of 0.7.0 with imported and stored policies.
func TestUpgradeKeepsPolicies(t *testing.T) {
	tier.Long(t)
	r := lists.First(releases, func(r *release) bool { return r.number == "0.7.0" })
	released, current := r.binary(t), currentBinary(t)
	c := startPolicyCluster(t, released, r.clusterVersion)
	n1, n2 := c.nodes[0], c.nodes[1]
	c.write("definitions.json", importedDefinitions)
	c.apply(released, c.run(released, "import", "rabbitmq", "definitions.json"))
	c.manage(n1, shopWrites...)
	c.declareLater(n1, "old")
	c.run(released, "create", "queue", "jobs.by-command")
	c.apply(released, `{"kind":"Queue","metadata":{"name":"jobs.by-manifest"},"spec":{"replicas":3}}`)
	c.write("export.yaml", c.run(released, "export"))
	c.run(released, "backup", "--out", "backup")
	exported, readBack := c.effectiveValues(n1), c.readBack(n1)
	want := maps.Clone(exported)
	c.stop(c.nodes...)
	c.start(current, c.nodes...)
	c.awaitHealthy()
	c.awaitVersion(int(control.MaxClusterVersion), c.nodes...)
	stopLoad := c.publishToJobs()

	for _, n := range c.nodes {
		c.lead(n, "control")
		c.manage(n, shopWrites...)
		c.declareLater(n, n.name)
		for name, values := range exported {
			if strings.HasSuffix(name, ".old") {
				want[strings.TrimSuffix(name, "old")+n.name] = values
			}
		}
		c.wantValues(n, want)
		if got := c.readBack(n); got != readBack {
			t.Errorf("after %s, a tool reads\n%s\nin place of\n%s", n.name, got, readBack)
		}
	}
	confirmed := stopLoad()
	eventually(t, "the queue has every confirmed message", func() error {
		return n2.withChannel(func(ch *amqp091.Channel) error {
			q, err := ch.QueueDeclarePassive("jobs.load", true, false, false, false, nil)
			if err == nil && (confirmed == 0 || q.Messages < confirmed) {
				err = fmt.Errorf("it has %d of %d", q.Messages, confirmed)
			}
			return err
		})
	})
	c.wantConverted(current)
	if out := c.run(current, "apply", "-f", "export.yaml"); strings.Count(out, "unchanged\n") != strings.Count(out, "\n") {
		t.Errorf("the export changes something:\n%s", out)
	}
	c.wantValues(n1, want)
	c.wantConverted(current)
	c.stop(c.nodes...)

	for _, args := range [][]string{{"apply", "-f", c.dir + "/export.yaml"}, {"restore", c.dir + "/backup"}} {
		fresh := startPolicyCluster(t, current, int(control.MaxClusterVersion))
		fresh.run(current, args...)
		fresh.wantValues(fresh.nodes[0], exported)
		if got := fresh.readBack(fresh.nodes[0]); got != readBack {
			t.Errorf("after %s, a tool reads\n%s\nin place of\n%s", args[0], got, readBack)
		}
		fresh.wantConverted(current)
		fresh.stop(fresh.nodes...)
	}
}

// wantConverted fails the test if the cluster has the defaults of the import, or its wide prefix.
func (c *cluster) wantConverted(bin string) {
	c.t.Helper()
	if got := c.run(bin, "export"); strings.Contains(got, "QueueDefaults") || strings.Contains(got, "jobs*\n") ||
		!strings.Contains(got, "jobs*@/") {
		c.t.Errorf("the cluster has\n%s", got)
	}
}

func startPolicyCluster(t *testing.T, bin string, version int) *cluster {
	c := newCluster(t, bin, t.TempDir(), "127.0.0.1", 3)
	ports, err := endpoint.FreePorts(len(c.nodes))
	must(t, err)
	for i, n := range c.nodes {
		n.amqp = fmt.Sprint("127.0.0.1:", ports[i])
		c.writeNodeFile(n, fmt.Sprintf("rabbitmqAPI: true\namqp: {listen: %q, guest: true, declare: admin}\n", n.amqp))
	}
	c.start(bin, c.nodes...)
	c.awaitHealthy()
	c.awaitVersion(version, c.nodes...)
	return c
}

// manage sends requests to RabbitMQ's management API, and returns the bodies of their answers.
func (c *cluster) manage(n *node, lines ...string) (bodies string) {
	c.t.Helper()
	for _, line := range lines {
		method, rest, _ := strings.Cut(line, " ")
		path, body, _ := strings.Cut(rest, " ")
		url := "http://guest:guest@" + n.address + "/api/" + path
		a, err := request(c.t.Context(), httpClient, method, url, http.Header{}, body)
		if err != nil || a.status >= http.StatusBadRequest {
			c.t.Fatalf("%s: %d %s %v", line, a.status, a.body, err)
		}
		bodies += string(a.body) + "\n"
	}
	return bodies
}

// readBack returns what a tool such as Terraform compares.
func (c *cluster) readBack(n *node) string {
	const flags = "?columns=durable,auto_delete,arguments,type"
	return c.manage(n, "GET policies/shop", "GET operator-policies/shop", "GET queues/shop/orders"+flags,
		"GET exchanges/shop/orders"+flags, "GET queues/%2F/jobs.load"+flags, "GET queues/%2F/mail-eu"+flags,
		"GET exchanges/%2F/events"+flags, "GET bindings/%2F/e/dlx/q/dead",
		"GET queues/%2F/jobs.later.old?columns=arguments")
}

// declareLater declares queues whose names end with a suffix, under each kind of policy.
func (c *cluster) declareLater(n *node, suffix string) {
	c.manage(n, `PUT queues/shop/orders.`+suffix+` {"durable":true}`)
	must(c.t, n.withChannel(func(ch *amqp091.Channel) (err error) {
		for _, name := range []string{"jobs.later.", "other."} {
			if _, err = ch.QueueDeclare(name+suffix, true, false, false, false, nil); err != nil {
				break
			}
		}
		return err
	}))
}

// effectiveValues returns what each queue and exchange does, by kind and name.
func (c *cluster) effectiveValues(n *node) map[string]string {
	values := make(map[string]string)
	for _, kind := range []string{"queues", "exchanges"} {
		list, err := getJSON[struct {
			Items []struct {
				Metadata control.Metadata
				Spec     struct{ Delivery, Limits, Lifetime, AlternateExchange json.RawMessage }
			}
		}](n, "/v1/"+kind)
		must(c.t, err)
		for _, it := range list.Items {
			values[kind+" "+it.Metadata.Name] = fmt.Sprintf("%s", it.Spec)
		}
	}
	return values
}

func (c *cluster) wantValues(n *node, want map[string]string) {
	c.t.Helper()
	got := c.effectiveValues(n)
	for _, name := range slices.Sorted(maps.Keys(want)) {
		if got[name] != want[name] {
			c.t.Errorf("on %s, %s has %s, want %s", n.name, name, got[name], want[name])
		}
	}
}

// publishToJobs publishes through each node until the result is called, which returns the number of confirms.
func (c *cluster) publishToJobs() (stop func() int) {
	ctx, cancel := context.WithCancel(c.t.Context())
	var publishers sync.WaitGroup
	confirmed := make([]int, len(c.nodes))
	for i, n := range c.nodes {
		publishers.Go(func() {
			for wait.Sleep(ctx, 100*time.Millisecond) {
				_ = n.withChannel(func(ch *amqp091.Channel) error { // it fails while its node is down
					for wait.Sleep(ctx, 10*time.Millisecond) && publishAMQP(ch, "", "jobs.load", 1) == nil {
						confirmed[i]++
					}
					return nil
				})
			}
		})
	}
	return func() int {
		cancel()
		publishers.Wait()
		return confirmed[0] + confirmed[1] + confirmed[2]
	}
}
