package kafkaquorum

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"weida/broker/api/status"
	"weida/broker/control"
)

// fixture is three nodes, as n2 sees them. n1 leads the control group and the queue "orders", and n3 owns "audit". The
// leader of "stuck" is unknown.
func fixture() *status.Cluster {
	c := &status.Cluster{}
	var members []status.Replica
	var followers []status.Follower
	for _, n := range []uint64{1, 2, 3} {
		c.Registry.Nodes = append(c.Registry.Nodes, control.Node{
			Metadata: control.Metadata{Name: fmt.Sprint("n", n), UID: n},
			Spec:     control.NodeSpec{Fingerprint: fmt.Sprint("f", n), Address: fmt.Sprintf("n%d.test:7443", n)},
			Status:   control.NodeStatus{Disk: strings.Repeat(fmt.Sprint(n), 32)},
		})
		m := status.Replica{Replica: 10 + n, Node: n}
		members = append(members, m)
		followers = append(followers, status.Follower{Replica: m, Match: 20, State: "replicate"})
	}
	followers[2].State = "probe"
	for i, name := range []string{"audit", "orders", "stuck"} {
		q := control.Queue{Metadata: control.Metadata{Name: name, UID: uint64(70 + i)}}
		q.Spec.Replicas, q.Status.Placement = 3, []control.Replica{{Node: "f2"}, {Node: "f3"}}
		c.Registry.Queues = append(c.Registry.Queues, q)
	}
	led := func(id, term uint64) status.Group {
		return status.Group{
			ID: id, Role: status.RoleLeader, Term: term, Written: 20, Committed: 20,
			Replication: &status.Replication{
				Self: 11, CurrentMembers: members, CommittedMembers: members, Followers: followers,
			},
		}
	}
	c.Facts = []status.Facts{
		{Node: 2},
		{Node: 1, At: 1000, Groups: []status.Group{led(1, 5), led(71, 1<<31+7)}},
		{Node: 3, Groups: []status.Group{{ID: 70, Role: status.RoleOwner, Term: 9}}},
	}
	return c
}

func fixtureSnapshot() *snapshot { return newSnapshot(fixture().Survey(), "c1") }

var direct = route{local: netip.MustParseAddrPort("192.0.2.2:9092")}

// frameOf encodes a request, with its length prefix and the correlation id 7.
func frameOf(req kmsg.Request, version int16) []byte {
	req.SetVersion(version)
	return kmsg.NewRequestFormatter(kmsg.FormatterClientID("test")).AppendRequest(nil, req, 7)
}

// respondTo returns what follows the correlation id of the response.
func respondTo(t *testing.T, s *snapshot, req kmsg.Request, version int16) []byte {
	t.Helper()
	r, err := parseRequest(frameOf(req, version)[4:])
	if err != nil {
		t.Fatal(err)
	}
	b, err := r.respond(s, direct)
	if err != nil {
		t.Fatal(err)
	}
	if int(binary.BigEndian.Uint32(b)) != len(b)-4 || binary.BigEndian.Uint32(b[4:]) != 7 {
		t.Fatalf("wrong length or correlation id: %x", b)
	}
	return b[8:]
}

func ask[R kmsg.Response](t *testing.T, s *snapshot, req kmsg.Request, version int16) R {
	t.Helper()
	b := respondTo(t, s, req, version)
	if req.IsFlexible() && req.Key() != int16(kmsg.ApiVersions) {
		b = b[1:]
	}
	res := req.ResponseKind()
	if err := res.ReadFrom(b); err != nil {
		t.Fatal(err)
	}
	return res.(R)
}

func quorumRequest(topic string, partitions ...int32) *kmsg.DescribeQuorumRequest {
	asked := kmsg.DescribeQuorumRequestTopic{Topic: topic}
	for _, p := range partitions {
		asked.Partitions = append(asked.Partitions, kmsg.DescribeQuorumRequestTopicPartition{Partition: p})
	}
	return &kmsg.DescribeQuorumRequest{Topics: []kmsg.DescribeQuorumRequestTopic{asked}}
}
