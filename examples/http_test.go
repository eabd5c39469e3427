//go:build system

package examples_test

import (
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"weida/broker"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/tier"
)

// httpNode is a node with the queue eu/jobs, and a client that has a token for it.
type httpNode struct {
	*broker.Node
	cluster   *inprocess.Cluster
	token, ca string // ca is the path of the node's authority
}

func startHTTPNode(t *testing.T) httpNode {
	t.Helper()
	c := inprocess.Start(t, 1, inprocess.Seedless, inprocess.AdminPort, func(c *broker.Config) {
		c.API, c.AdminMessages = "127.0.0.1:0", true
	})
	n := httpNode{Node: c.Nodes[0], cluster: c, token: control.TokenPrefix + "EXAMPLE", ca: filepath.Join(c.Dir, "ca.pem")}
	c.MakeQueue("eu/jobs", control.QueueSpec{})
	queues := []string{"eu/jobs"}
	c.Change(control.Mutation{
		Verb: control.Create, Kind: control.KindClient, Name: "app", Client: &control.ClientSpec{
			Fingerprint: endpoint.Fingerprint{1}.String(), Publish: queues, Consume: queues,
			Tokens: []control.Token{{Name: "t1", Hash: control.HashToken(n.token)}},
		},
	})
	authority, err := c.Configs[0].Identity.Authority()
	must(t, errors.Join(err, os.WriteFile(n.ca, authority, 0o600)))
	return n
}

// await waits until the queue has taken in messages, and some of them were accepted.
func (n httpNode) await(t *testing.T, in, accepted uint64) {
	t.Helper()
	n.cluster.Until(fmt.Sprintf("%d messages are in and %d accepted", in, accepted), func() bool {
		live := n.cluster.Live("eu/jobs")
		if live.In > in {
			t.Fatalf("%+v, want %d in", live, in)
		}
		return live.In == in && live.Accepted == accepted
	})
}

// need skips a test without a program.
func need(t *testing.T, program string) {
	t.Helper()
	if _, err := exec.LookPath(program); err != nil {
		t.Skip(err)
	}
}

// curl verifies the certificate of the api port, by the node's authority and by its key.
func TestHTTPExamples(t *testing.T) {
	tier.System(t)
	t.Parallel()
	need(t, "curl")
	n, s := startHTTPNode(t), shell{t: t, env: []string{"no_proxy=*"}}
	target := "https://" + n.APIAddr().String() + "/v1/queues/eu%2Fjobs/messages"
	args := []string{"-sS", "-H", "Authorization: Bearer " + n.token, "-d", "hello", target, "--cacert"}
	if out := s.run("curl", append(args, n.ca)...); !strings.Contains(out, `"outcome":"ok"`) {
		t.Error(out)
	}
	key := n.Fingerprint()
	pin := []string{"--insecure", "--pinnedpubkey", "sha256//" + base64.StdEncoding.EncodeToString(key[:])}
	if out := s.run("curl", slices.Concat(args[:len(args)-1], pin)...); !strings.Contains(out, `"outcome":"ok"`) {
		t.Error(out)
	}
	other, err := endpoint.NewIdentity("other")
	must(t, err)
	authority, err := other.Authority()
	must(t, errors.Join(err, os.WriteFile(n.ca, authority, 0o600)))
	if out, err := s.command("curl", append(args, n.ca)...).CombinedOutput(); !strings.Contains(string(out), "(60)") {
		t.Errorf("with the authority of another node: %v: %s", err, out)
	}
	n.await(t, 2, 0)
}
