//go:build system

package interop

import (
	"context"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/tier"
)

// listenerRig is a cluster whose Kafka listeners are read by Apache Kafka's Java tools.
type listenerRig struct {
	*rig
	jars      jars
	listeners map[string]string // addresses by node name
}

// newListenerRig starts a cluster in which the named nodes have a listener. A single node has no control group.
func newListenerRig(t *testing.T, nodes int, listening ...string) *listenerRig {
	t.Helper()
	r := &listenerRig{rig: &rig{t: t, ctx: t.Context()}, jars: jarsOf(t, "WEIDA_KAFKA"), listeners: map[string]string{}}
	bin, err := weidaBinary()
	r.must(err)
	r.Cluster = testbed.Launch(t, testbed.Options{
		Bin: bin, Dir: t.TempDir(), Nodes: nodes, Standalone: nodes == 1,
		Configure: func(x *testbed.Node, file testbed.NodeFile) {
			if slices.Contains(listening, x.Name) {
				file["kafka"] = map[string]string{"listen": "127.0.0.1:0"}
			}
		},
	})
	for _, name := range listening {
		r.listeners[name] = r.listenerOf(r.Named(name))
	}
	return r
}

// run returns what a Java class prints to stdout. The error has its stderr.
func (r *listenerRig) run(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(r.ctx, hang)
	defer cancel()
	out, err := r.jars.java(ctx, args...).Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%w: %s", err, exit.Stderr)
	}
	return string(out), err
}

// quorumTool runs kafka-metadata-quorum. bootstrap is "server" or "controller".
func (r *listenerRig) quorumTool(bootstrap, node string, args ...string) (string, error) {
	return r.run(append([]string{
		"-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "org.apache.kafka.tools.MetadataQuorumCommand",
		"--bootstrap-" + bootstrap, r.listeners[node],
	}, args...)...)
}

// listenerClient compiles ListenerClient.java, which must cause no warning. It returns a function that runs it.
func (r *listenerRig) listenerClient() func(mode, node string) string {
	r.t.Helper()
	dir := r.t.TempDir()
	path := filepath.Join(string(r.jars), "kafka-clients-*.jar")
	found, err := filepath.Glob(path)
	r.must(err)
	if out, err := exec.CommandContext(r.ctx, "javac", "-Xlint:all", "-Werror", "-proc:none", "-d", dir,
		"-cp", strings.Join(found, ":"), "testdata/listener/ListenerClient.java").CombinedOutput(); err != nil {
		r.t.Fatalf("javac: %v\n%s", err, out)
	}
	return func(mode, node string) string {
		r.t.Helper()
		out, err := r.run("-cp", dir+":"+filepath.Join(string(r.jars), "*"), "ListenerClient", mode, r.listeners[node])
		if err != nil {
			r.t.Fatalf("%v\n%s", err, out)
		}
		return out
	}
}

// quorum returns a group as `weida quorum describe` prints it. It waits for a leader.
func (r *listenerRig) quorum(group string) (q status.QuorumResponse) {
	r.t.Helper()
	r.poll(200*time.Millisecond, group+" has a leader", func() error {
		out, err := r.try("quorum", "describe", group, "-o", "json")
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return json.Unmarshal([]byte(out), &q)
	})
	return q
}

// kafkaUUID converts a uuid to the form in which Kafka prints it.
func (r *listenerRig) kafkaUUID(uuid string) string {
	b, err := hex.DecodeString(strings.ReplaceAll(uuid, "-", ""))
	r.must(err)
	return base64.RawURLEncoding.EncodeToString(b)
}

// statusPattern returns what `describe --status` must print.
func (r *listenerRig) statusPattern(q status.QuorumResponse) string {
	list := func(replicas []status.ReplicaState) string {
		var items []string
		for _, s := range replicas {
			n := q.Nodes[slices.IndexFunc(q.Nodes, func(n status.QuorumNode) bool { return n.NodeID == s.ReplicaID })]
			id, endpoints := `"`+r.kafkaUUID(s.ReplicaDirectoryID)+`"`, ""
			for _, l := range n.Listeners {
				endpoints = fmt.Sprintf(`, "endpoints": ["WEIDA://%s:%d"]`, l.Host, l.Port)
			}
			items = append(items, fmt.Sprintf(`{"id": %d, "directoryId": %s%s}`, s.ReplicaID, id, endpoints))
		}
		return regexp.QuoteMeta("[" + strings.Join(items, ", ") + "]")
	}
	g := q.Groups[0]
	return fmt.Sprintf(`^ClusterId: +[0-9a-f]{32}\nLeaderId: +%d\nLeaderEpoch: +%d\nHighWatermark: +%d\n`+
		`MaxFollowerLag: +\d+\nMaxFollowerLagTimeMs: +(-1|\d+)\nCurrentVoters: +%s\nCurrentObservers: +%s\n$`,
		g.LeaderID, g.LeaderEpoch, g.HighWatermark, list(g.CurrentVoters), list(g.Observers))
}

// replicationPattern returns what `describe --replication` must print. when matches a timestamp.
func (r *listenerRig) replicationPattern(q status.QuorumResponse, when string) string {
	g := q.Groups[0]
	row := func(s status.ReplicaState, role string) string {
		return fmt.Sprintf(`%d\s+%s\s+%d\s+\d+\s+(-1|%[4]s)\s+(-1|%[4]s)\s+%s\s+`,
			s.ReplicaID, r.kafkaUUID(s.ReplicaDirectoryID), s.LogEndOffset, when, role)
	}
	var rows string
	for _, s := range g.CurrentVoters {
		if s.ReplicaID == g.LeaderID {
			rows = strings.ReplaceAll(row(s, "Leader"), `(-1|`+when+`)\s+Leader`, when+`\s+Leader`) + rows
		} else {
			rows += row(s, "Follower")
		}
	}
	for _, s := range g.Observers {
		rows += row(s, "Observer")
	}
	return `^NodeId\s.*Status\s+` + rows + `$`
}

// sameQuorum waits until `describe` with the flags prints the values of `weida quorum describe control`. The values may
// change between two readings, but the tool must never fail.
func (r *listenerRig) sameQuorum(bootstrap, node string, flags ...string) {
	r.t.Helper()
	r.within("Kafka's tool agrees with weida", func() error {
		out, err := r.quorumTool(bootstrap, node, append([]string{"describe"}, flags...)...)
		r.must(err)
		q := r.quorum("control")
		want := r.statusPattern(q)
		if slices.Contains(flags, "--human-readable") {
			want = r.replicationPattern(q, `\d+ ms ago`)
		} else if slices.Contains(flags, "--replication") {
			want = r.replicationPattern(q, `\d{13}`)
		}
		if !regexp.MustCompile(want).MatchString(out) {
			return fmt.Errorf("it printed\n%swant %s", out, want)
		}
		r.t.Logf("--bootstrap-%s %s %v:\n%s", bootstrap, node, flags, out)
		return nil
	})
}

func (r *listenerRig) awaitVoters(voters, observers int) {
	r.t.Helper()
	r.poll(200*time.Millisecond, "the control group has changed", func() error {
		if g := r.quorum("control").Groups[0]; len(g.CurrentVoters) != voters || len(g.Observers) != observers {
			return fmt.Errorf("%+v", g)
		}
		return nil
	})
}

// leadControl waits until a node leads the control group.
func (r *listenerRig) leadControl(node string) {
	r.t.Helper()
	r.poll(200*time.Millisecond, node+" leads", func() error {
		if out, err := r.try("quorum", "transfer-leader", "control", node, "--wait"); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
}

// enrol adds a node to the cluster, and does not start it.
func (r *listenerRig) enrol(name string) *testbed.Node {
	r.t.Helper()
	ports, err := testbed.FreePorts(1)
	r.must(err)
	out := r.t.TempDir()
	r.command("node", "add", name+"="+ports[0].UDP, "--out", out)
	x, err := r.Adopt(filepath.Join(out, name), "")
	r.must(err)
	return x
}

// Kafka's tool follows the control group from three voters to five and to three, through the only listener.
func TestApacheKafkaQuorumToolWhileVotersChange(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	r := newListenerRig(t, 3, "n1")
	r.leadControl("n2")
	r.sameQuorum("server", "n1", "--status")
	r.sameQuorum("controller", "n1", "--replication")

	r.must(r.Start(r.enrol("n4")))
	r.awaitVoters(3, 1)
	r.sameQuorum("server", "n1", "--status")
	r.sameQuorum("server", "n1", "--replication", "--human-readable")

	// The tool runs again and again while two nodes become voters and the leader is removed.
	done, stop := context.WithCancel(r.ctx)
	defer stop()
	failed := make(chan error, 1)
	go func() {
		var err error
		for i := 0; err == nil && done.Err() == nil; i++ {
			_, err = r.quorumTool([]string{"server", "controller"}[i%2], "n1", "describe", "--status")
		}
		failed <- err
	}()
	r.must(r.Start(r.enrol("n5")))
	r.awaitVoters(5, 0)
	r.sameQuorum("server", "n1", "--status")
	r.leadControl("n2")
	r.command("node", "remove", "n2")
	r.within("n2 has exited", func() error {
		if r.Named("n2").Alive() {
			return errors.New("it runs")
		}
		return nil
	})
	r.Forget(r.Named("n2"))
	r.awaitVoters(3, 1)
	stop()
	r.must(<-failed)
	r.sameQuorum("controller", "n1", "--status")
}

// Each node has a listener. Kafka's tool names the new leader after a transfer and after a kill.
func TestApacheKafkaQuorumToolAfterLeaderChanges(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	r := newListenerRig(t, 3, "n1", "n2", "n3")
	r.leadControl("n2")
	r.sameQuorum("controller", "n1", "--status")
	r.leadControl("n3")
	r.sameQuorum("server", "n2", "--status")
	r.must(r.Named("n3").Kill())
	r.sameQuorum("controller", "n2", "--status")
	r.sameQuorum("server", "n1", "--replication", "--human-readable")

	_, err := r.quorumTool("controller", "n1", "remove-controller", "-i", "3", "-d", strings.Repeat("A", 22))
	if err == nil || !strings.Contains(err.Error(), "does not support REMOVE_RAFT_VOTER") {
		t.Errorf("remove-controller: %v", err)
	}
}

// A node without a control group has no quorum. Kafka's tool gives the same reason as weida.
func TestApacheKafkaQuorumToolWithoutControlGroup(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	r := newListenerRig(t, 1, "n1")
	const reason = "no group, owner n1"
	if out := r.command("quorum", "describe", "control"); !strings.Contains(out, reason) {
		t.Errorf("weida printed %s", out)
	}
	for _, bootstrap := range []string{"server", "controller"} {
		_, err := r.quorumTool(bootstrap, "n1", "describe", "--status")
		if err == nil || !strings.Contains(err.Error(), "InvalidRequestException: "+reason) {
			t.Errorf("--bootstrap-%s: %v", bootstrap, err)
		}
	}
}

// The AdminClient reads the cluster and its queues. It knows a queue's leader also if that node has no listener.
func TestApacheKafkaAdminClient(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for name, c := range map[string]struct {
		nodes     int
		listening []string
	}{
		"one listener": {3, []string{"n3"}}, "all listen": {3, []string{"n1", "n2", "n3"}}, "one node": {1, []string{"n1"}},
	} {
		t.Run(name, func(t *testing.T) {
			r := newListenerRig(t, c.nodes, c.listening...)
			client, via := r.listenerClient(), c.listening[0]
			r.createQueue("audit", control.QueueSpec{})
			r.createQueue("orders", control.QueueSpec{Replicas: c.nodes})
			r.within("the AdminClient agrees with weida", func() error {
				got := client("admin", via)
				if diff := cmp.Diff(r.adminOutput(via), got); diff != "" {
					return errors.New(diff)
				}
				return nil
			})
		})
	}
}

// adminOutput returns what ListenerClient must print of a cluster with the queues audit and orders.
func (r *listenerRig) adminOutput(via string) (want string) {
	for i, x := range r.Nodes {
		address, ok := r.listeners[x.Name]
		if !ok {
			address = r.listeners[via]
		}
		want += fmt.Sprintf("node %d %s\n", i+1, address)
	}
	quorum, orders := "InvalidRequestException: no group, owner n1", "1 [1] [1]"
	if len(r.Nodes) > 1 {
		g := r.quorum("control").Groups[0]
		quorum = fmt.Sprintf("quorum %d %d [1, 2, 3]", g.LeaderID, g.LeaderEpoch)
		orders = fmt.Sprintf("%d [1, 2, 3] [1, 2, 3]", r.quorum("orders").Groups[0].LeaderID)
	}
	return want + fmt.Sprintf(`%s
by name audit 1 [1] [1]
by id audit 1 [1] [1]
by name orders %[2]s
by id orders %[2]s
UnknownTopicOrPartitionException: This server does not host this topic-partition.
UnknownTopicIdException: TopicId AAAAAAAAAAcAAAAAAAAABw not found.
UnsupportedVersionException: The node does not support CREATE_TOPICS
UnsupportedVersionException: The node does not support DELETE_TOPICS
`, quorum, orders)
}

// Kafka's own codec reads each advertised version, and encodes it to the same bytes. Kafka must not define
// DescribeQuorum 3, because the listener has the draft's.
func TestApacheKafkaDefinesTheListenersVersions(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	r := newListenerRig(t, 3, "n1")
	r.quorum("control")
	fields := map[string]string{ // of every version
		"ApiVersions": `errorCode=0, .*apiKey=55, minVersion=0, maxVersion=3`,
		"Metadata": `nodeId=1, host='127.0.0.1'.*` +
			`errorCode=0, name='__cluster_metadata'.*replicaNodes=\[\d, \d, \d\]`,
		"DescribeQuorum": `partitionIndex=0, errorCode=0, .*leaderId=[123], .*` +
			`currentVoters=\[(ReplicaState\([^)]*\),? ?){3}\]`,
		"DescribeCluster": `errorCode=0, .*endpointType=1, clusterId='\w{32}', controllerId=1, .*` +
			`brokerId=1, host='127.0.0.1'`,
		"DescribeTopicPartitions": `name='__cluster_metadata'.*isInternal=true.*` +
			`replicaNodes=\[\d, \d, \d\].*nextCursor=null`,
	}
	client := r.listenerClient()
	r.within("every version has the cluster's values", func() error {
		lines := strings.Split(strings.TrimSpace(client("versions", "n1")), "\n")
		if len(lines) != 5+14+4+3+1 {
			t.Fatalf("the versions are %q", lines)
		}
		for _, line := range lines {
			name, _, _ := strings.Cut(line, " ")
			want := fields[name]
			if strings.HasPrefix(line, "DescribeQuorum 3 ") {
				want = " undefined$"
			}
			if want == "" || !regexp.MustCompile(want).MatchString(line) {
				return fmt.Errorf("%s does not match %s", line, want)
			}
		}
		return nil
	})
}
