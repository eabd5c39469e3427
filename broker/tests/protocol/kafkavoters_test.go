//go:build full

package protocol_test

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"log/slog"
	"net"
	"testing"
	"time"

	"weida/broker/admin/kafkaquorum"
	"weida/broker/api/status"
	"weida/broker/tests/internal/rig"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
	"weida/internal/host/socket"
	"weida/raftstore"
)

// pendingShrink cuts a leader off, has it remove the other voters, and returns its report of that uncommitted change.
// It returns nil if the leader stepped down before it was seen with the change.
func pendingShrink(t *testing.T) (during *status.Cluster) {
	tr := newTrio(t)
	tr.Until("it is healthy", func() bool { return tr.state().Health == status.Healthy })
	leader := tr.leader()
	node, group := raftstore.NodeID(leader+1), tr.members[leader].q.Group()
	tr.net.cut(node)
	members := []raftstore.Member{{Replica: raftstore.ReplicaID(node), Node: node}}
	if err := group.Reconfigure(raftstore.Change{Members: members}); err != nil {
		t.Log(err)
		return nil
	}
	tr.Until("the change is pending or the leader has stepped down", func() bool {
		c := tr.look(leader)
		g := c.Facts[0].Groups[0]
		if g.Role == status.RoleLeader && len(g.Replication.CurrentMembers) == 1 {
			during = c
		}
		return during != nil || g.Role != status.RoleLeader
	})
	return during
}

// While a leader cannot commit the removal of voters, version 3 has them only among the committed ones. The request and
// the response are written and read by hand, from the schema of KIP-1204.
func TestKafkaListenerCommittedVoters(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		var during *status.Cluster
		for attempt := 0; during == nil; attempt++ {
			if attempt == 10 {
				t.Fatal("no leader was seen with the change")
			}
			during = pendingShrink(t)
		}
		l, err := socket.ListenTCP(virtual.AnyPort(t))
		rig.Must(t, err)
		defer kafkaquorum.Serve(l, kafkaquorum.Options{
			Survey:    func(context.Context) status.Survey { return during.Survey() },
			ClusterID: func() string { return "" }, Log: slog.New(slog.DiscardHandler),
		}).Close()
		got := describeFarByHand(t, l.Addr())

		want := during.Describe([]string{farGroup}).Groups[0]
		for _, list := range [][]status.ReplicaState{want.CurrentVoters, want.CommittedVoters} {
			for i := range list {
				list[i].ReplicaDirectoryID, list[i].Disk = "", ""
			}
		}
		if fmt.Sprintf("%+v", got) != fmt.Sprintf("%+v", want) {
			t.Errorf("got  %+v\nwant %+v", got, want)
		}
		leader := during.Facts[0].Node
		if got.LeaderID != int32(leader) || voterIDs(got.CurrentVoters) != fmt.Sprint([]uint64{leader}) ||
			voterIDs(got.CommittedVoters) != "[1 2 3]" {
			t.Errorf("while n%d removes the others: %+v", leader, got)
		}
	})
}

// describeFarByHand sends DescribeQuorum in version 3 for the queue "far".
func describeFarByHand(t *testing.T, to net.Addr) status.GroupQuorum {
	t.Helper()
	c, err := virtual.Dial("tcp", to.String())
	rig.Must(t, err)
	defer c.Close()
	rig.Must(t, c.SetDeadline(time.Now().Add(inprocess.Timeout)))
	if _, err := c.Write([]byte{
		0, 0, 0, 24, 0, 55, 0, 3, 0, 0, 0, 9, 255, 255, 0, // size, key, version, correlation id, no client id, tags
		2, 4, 'f', 'a', 'r', 2, 0, 0, 0, 0, 0, 0, 0, // one topic with partition 0, and three times no tags
	}); err != nil {
		t.Fatal(err)
	}
	in, read := bufio.NewReader(c), 0
	take := func(n int) []byte {
		b := make([]byte, n)
		if _, err := io.ReadFull(in, b); err != nil {
			t.Fatal(err)
		}
		read += n
		return b
	}
	expect := func(what, want string) {
		if got := string(take(len(want))); got != want {
			t.Fatalf("%s: %q, want %q", what, got, want)
		}
	}
	int32Of := func() int32 { return int32(binary.BigEndian.Uint32(take(4))) }
	int64Of := func() int64 { return int64(binary.BigEndian.Uint64(take(8))) }
	replicas := func() (list []status.ReplicaState) {
		for range take(1)[0] - 1 {
			s := status.ReplicaState{ReplicaID: int32Of()}
			take(16) // the directory; the nodes of a trio register none
			s.LogEndOffset, s.LastFetchTimestamp, s.LastCaughtUpTimestamp = int64Of(), int64Of(), int64Of()
			expect("tags of a replica", "\x00")
			list = append(list, s)
		}
		return list
	}
	size := int32Of()
	expect("header", "\x00\x00\x00\x09\x00")
	expect("no error and no message", "\x00\x00\x00")
	expect("one topic", "\x02\x04far")
	expect("partition 0, no error and no message", "\x02\x00\x00\x00\x00\x00\x00\x00")
	g := status.GroupQuorum{Group: farGroup, LeaderID: int32Of(), LeaderEpoch: int32Of(), HighWatermark: int64Of()}
	g.CurrentVoters, g.CommittedVoters, g.Observers = replicas(), replicas(), replicas()
	expect("tags of the partition and the topic", "\x00\x00")
	expect("three nodes without listeners", "\x04\x00\x00\x00\x01\x01\x00\x00\x00\x00\x02\x01\x00\x00\x00\x00\x03\x01\x00")
	expect("tags of the response", "\x00")
	if read != 4+int(size) {
		t.Fatalf("the response has %d bytes, and the schema covers %d", size, read-4)
	}
	return g
}
