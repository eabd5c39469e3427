//go:build full

package admin_test

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"weida/broker"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/tests/internal/rig"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
	"weida/internal/host/socket"
)

// franz-go reads the values of `quorum describe` through each node that has a listener, in each released version.
func TestKafkaListenerFranzGo(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3, func(c *broker.Config) {
			c.Admin = "127.0.0.1:0"
			if c.Name != "n3" {
				c.Kafka.Listen = "127.0.0.1:0"
			}
		})
		if a := r.Nodes[2].KafkaAddr(); a != nil {
			t.Errorf("a listener that is not configured is at %v", a)
		}
		r.MakeQueue("orders", control.QueueSpec{Replicas: 3})
		for version := range int16(3) {
			for _, n := range r.Nodes[:2] {
				noDiff(r, func() string { return quorumDiff(r, kafkaClient(r, n, version), version) })
			}
		}

		// Metadata names the nodes that have a listener, and stops naming one that is down.
		metadata := func(want string, offline int, nodes ...*broker.Node) string {
			cl := kafkaClient(r, r.Nodes[0], 2)
			defer cl.Close()
			res, err := kmsg.NewPtrMetadataRequest().RequestWith(r.Ctx, cl)
			if err != nil || len(res.Topics) != 2 {
				return fmt.Sprint(res, err)
			}
			var brokers, listeners []string
			for _, b := range res.Brokers {
				brokers = append(brokers, fmt.Sprintf("%d %s:%d", b.NodeID, b.Host, b.Port))
			}
			for _, n := range nodes {
				listeners = append(listeners, fmt.Sprint(n.Local().Node, " ", n.KafkaAddr()))
			}
			slices.Sort(brokers)
			slices.Sort(listeners)
			p := res.Topics[1].Partitions[0]
			return cmp.Diff(listeners, brokers) + cmp.Diff(offline, len(p.OfflineReplicas)) +
				cmp.Diff(want, fmt.Sprintf("%s: %d of %d", *res.Topics[1].Topic, len(p.ISR), len(p.Replicas)))
		}
		noDiff(r, func() string { return metadata("orders: 3 of 3", 0, r.Nodes[:2]...) })
		r.Stop(1)
		noDiff(r, func() string { return metadata("orders: 2 of 3", 1, r.Nodes[0]) })
		noDiff(r, func() string { return quorumDiff(r, kafkaClient(r, r.Nodes[0], 2), 2) })
	})
}

// franz-go sends the requests of Kafka's Java client to the only listener. Each leader is among the nodes, also after
// the control leader has stopped.
func TestKafkaListenerNamesLeadersWithoutListener(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3, func(c *broker.Config) {
			if c.Admin = "127.0.0.1:0"; c.Name == "n3" {
				c.Kafka.Listen = "127.0.0.1:0"
			}
		})
		r.MakeQueue("orders", control.QueueSpec{Replicas: 3})
		cl := kafkaClient(r, r.Nodes[2], 2)
		defer cl.Close()
		diff := func(nodes int) string {
			cluster, err := (&kmsg.DescribeClusterRequest{EndpointType: 2}).RequestWith(r.Ctx, cl)
			if err != nil {
				return err.Error()
			}
			topics, err := kmsg.NewPtrDescribeTopicPartitionsRequest().RequestWith(r.Ctx, cl)
			if err != nil || len(topics.Topics) != 2 {
				return fmt.Sprint(topics, err)
			}
			addresses := make(map[int32]string)
			for _, b := range cluster.Brokers {
				addresses[b.NodeID] = fmt.Sprintf("%s:%d", b.Host, b.Port)
			}
			want := describeQuorum(r, 2).Groups
			d := cmp.Diff(nodes, len(addresses)) + cmp.Diff(want[0].LeaderID, cluster.ControllerID)
			for i, topic := range topics.Topics {
				p := topic.Partitions[0]
				d += cmp.Diff([]int32{want[i].LeaderID, want[i].LeaderEpoch}, []int32{p.LeaderID, p.LeaderEpoch}) +
					cmp.Diff(r.Nodes[2].KafkaAddr().String(), addresses[p.LeaderID])
			}
			return d
		}
		noDiff(r, func() string {
			if describeQuorum(r, 2).Groups[0].LeaderID != int32(r.Nodes[0].Local().Node) {
				_, answer := r.Request(2, "POST", "/v1/quorum/transfer-leader", `{"group":"control","to":"n1"}`)
				return "n1 does not lead: " + answer
			}
			return diff(3)
		})
		r.Stop(0)
		noDiff(r, func() string { return diff(2) })
	})
}

// noDiff waits until diff returns "". Leaders and positions may change between two readings.
func noDiff(r *rig.Cluster, diff func() string) {
	r.T.Helper()
	deadline := time.Now().Add(2 * time.Minute)
	for d := diff(); d != ""; d = diff() {
		if time.Now().After(deadline) {
			r.T.Fatal(d)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

func kafkaClient(r *rig.Cluster, n *broker.Node, quorumVersion int16) *kgo.Client {
	r.T.Helper()
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(int16(kmsg.DescribeQuorum), quorumVersion)
	cl, err := kgo.NewClient(kgo.SeedBrokers(n.KafkaAddr().String()), kgo.MaxVersions(versions), kgo.Dialer(socket.Dial))
	r.Check(err)
	return cl
}

// describeQuorum sends the request of `weida quorum describe` to the third node.
func describeQuorum(r *rig.Cluster, version int16) (res status.QuorumResponse) {
	r.T.Helper()
	request := fmt.Sprintf(`{"version":%d,"groups":["control","queue/orders"]}`, version)
	status, answer := r.Request(2, "POST", "/v1/quorum/describe?relay=1", request)
	if err := json.Unmarshal([]byte(answer), &res); err != nil || status != http.StatusOK {
		r.T.Fatal(status, err)
	}
	return res
}

// quorumDiff compares DescribeQuorum with the admin API, and closes the client.
func quorumDiff(r *rig.Cluster, cl *kgo.Client, version int16) string {
	defer cl.Close()
	req := kmsg.NewPtrDescribeQuorumRequest()
	for _, topic := range []string{"__cluster_metadata", "orders"} {
		req.Topics = append(req.Topics, kmsg.DescribeQuorumRequestTopic{
			Topic: topic, Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{Partition: 0}},
		})
	}
	res, err := req.RequestWith(r.Ctx, cl)
	if err != nil {
		return err.Error()
	}
	want := describeQuorum(r, version)
	got := status.QuorumResponse{Version: int(res.Version), ErrorCode: res.ErrorCode}
	// Timestamps move with each heartbeat, so two readings are only close.
	near := func(a, b int64) int64 {
		if a > 0 && max(a-b, b-a) < time.Minute.Milliseconds() {
			return b
		}
		return a
	}
	for i, topic := range res.Topics {
		p, w := topic.Partitions[0], want.Groups[i]
		if p.ErrorCode != 0 || len(p.CurrentVoters) != 3 || len(w.CurrentVoters) != 3 || len(p.Observers) != 0 {
			return fmt.Sprintf("not three voters: %+v, %+v", p, w)
		}
		g := status.GroupQuorum{
			Group: w.Group, LeaderID: p.LeaderID, LeaderEpoch: p.LeaderEpoch, HighWatermark: p.HighWatermark,
			Observers: []status.ReplicaState{},
		}
		for j, v := range p.CurrentVoters {
			s := status.ReplicaState{ReplicaID: v.ReplicaID, LogEndOffset: v.LogEndOffset}
			if version >= 1 {
				s.LastFetchTimestamp = near(v.LastFetchTimestamp, w.CurrentVoters[j].LastFetchTimestamp)
				s.LastCaughtUpTimestamp = near(v.LastCaughtUpTimestamp, w.CurrentVoters[j].LastCaughtUpTimestamp)
			}
			if d := v.ReplicaDirectoryID; version >= 2 {
				s.ReplicaDirectoryID = fmt.Sprintf("%x-%x-%x-%x-%x", d[:4], d[4:6], d[6:8], d[8:10], d[10:])
			}
			g.CurrentVoters = append(g.CurrentVoters, s)
		}
		got.Groups = append(got.Groups, g)
	}
	for _, n := range res.Nodes {
		node := status.QuorumNode{NodeID: n.NodeID}
		for _, l := range n.Listeners {
			node.Listeners = append(node.Listeners, status.QuorumListener{Name: l.Name, Host: l.Host, Port: l.Port})
		}
		got.Nodes = append(got.Nodes, node)
	}
	return cmp.Diff(want, got)
}

// A node without seeds lists itself, also after a restart on the same port with a client connected.
func TestKafkaListenerWithoutSeeds(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 1, inprocess.Seedless, func(c *broker.Config) { c.Kafka.Listen = c.Listen })
		r.MakeQueue("orders", control.QueueSpec{})
		cl := kafkaClient(r, r.Nodes[0], 2)
		defer cl.Close()
		req := &kmsg.DescribeQuorumRequest{Topics: []kmsg.DescribeQuorumRequestTopic{
			{Topic: "__cluster_metadata", Partitions: make([]kmsg.DescribeQuorumRequestTopicPartition, 1)},
		}}
		served := func() string {
			m, err := kmsg.NewPtrMetadataRequest().RequestWith(r.Ctx, cl)
			if err != nil || m.ClusterID == nil || len(m.Topics) != 2 || m.Topics[1].Partitions[0].Leader != m.ControllerID {
				return fmt.Sprint(m, err)
			}
			q, err := req.RequestWith(r.Ctx, cl)
			if err != nil {
				return err.Error()
			}
			return cmp.Diff(new("no group, owner n1"), q.Topics[0].Partitions[0].ErrorMessage)
		}
		noDiff(r, served)
		r.Restart(0)
		noDiff(r, served)
	})
}

func TestKafkaListenerSettings(t *testing.T) {
	t.Parallel()
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	rig.Must(t, err)
	defer taken.Close()
	const free = "127.0.0.1:0"
	for k, want := range map[broker.KafkaListener]string{
		{Listen: "9092"}:                          "kafka.listen",
		{Advertise: "a.test:9092"}:                "without kafka.listen",
		{Listen: free, Advertise: "0.0.0.0:9092"}: "kafka.advertise",
		{Listen: free, Advertise: "a.test"}:       "kafka.advertise",
		{Listen: free, Advertise: "a.test:0"}:     "kafka.advertise",
		{Listen: taken.Addr().String()}:           "cannot listen on TCP",
	} {
		n, err := broker.Open(broker.Config{
			Dir: t.TempDir(), Listen: free, Trust: endpoint.NewTrust(nil), Kafka: k, AllowVolatileData: true,
		})
		if err == nil {
			n.Close()
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want %q", k, err, want)
		}
	}
}
