//go:build full

package history_test

import (
	"io"
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fsync"
	"weida/fsync/faultfs"
)

// Neither the plan nor the takeover reads the bodies of a history.
func TestRecoveryReadsNoHistory(t *testing.T) {
	withReaders(t, replicatedStream, func(r *readersRig) {
		const count = 4000
		r.add(count)
		time.Sleep(time.Second)
		r.StopAll()
		files := faultfs.New(fsync.OS())
		files.Count(faultfs.OpRead)
		rig.OnFiles(&r.Configs[0], files)
		_, err := rig.RecoverAlone(r.Configs[0])
		r.Check(err)
		r.Start(0)
		r.c = r.Client(0)
		if r.history(); files.Ops() == 0 || files.Ops() > count/2 {
			t.Errorf("%d reads for %d messages", files.Ops(), count)
		}
		r.expectRest(r.read("first", client.ReadOptions{}), 0)
	})
}

// damageTwo damages an inline body and a large one on a node.
func (r *readersRig) damageTwo(node int) {
	r.Flip(node, "<record 7>")
	r.Flip(node, string(recordBody(23)[1_200_000:][:20]))
}

// expectTwoLost stops the first node, and reads the history from the new replicas.
func (r *readersRig) expectTwoLost() {
	r.Stop(0)
	r.c = r.Client(len(r.Configs)-2, len(r.Configs)-1)
	k := r.read("first", client.ReadOptions{})
	r.expect(k, 0, 7)
	r.expectGap(k, wire.GapLost, 7, 8)
	r.expect(k, 8, 23)
	r.expectGap(k, wire.GapLost, 23, 24)
	r.expectRest(k, 24)
}

func TestRecoveredHistoryWithLostBodiesGetsReplicas(t *testing.T) {
	withReaders(t, replicatedStream, func(r *readersRig) {
		r.add(2000)
		time.Sleep(3 * time.Second)
		r.StopAll()
		r.damageTwo(0)
		_, err := rig.RecoverAlone(r.Configs[0])
		r.Check(err)
		r.Start(0)
		r.Join("n4")
		r.Join("n5")
		r.MakeQueue("q", replicatedStream)
		time.Sleep(20 * time.Second) // long enough for the damaged replica to be given up
		r.expectTwoLost()
	})
}

func TestWorkerIsToldOfLostBodies(t *testing.T) {
	spec := control.QueueSpec{Replicas: 3}
	spec.History.Bytes = 1 << 30
	withReaders(t, spec, func(r *readersRig) {
		alone := spec
		alone.Replicas, alone.Placement.Nodes = 1, []string{"n1"}
		r.MakeQueue("q", alone)
		r.add(2000) // seals the first segment
		r.damageTwo(0)
		r.MakeQueue("q", spec)
		r.expectTwoLost()
		for d := range r.Each(r.Consumer(r.c, "q", client.ConsumerOptions{Limit: r.end}).Deliveries(r.Ctx)) {
			if _, err := io.ReadAll(d.Body()); d.Offset == 7 || d.Offset == 23 {
				r.expectCode(err, wire.BodyDamaged)
			} else {
				r.Check(err)
			}
		}
	})
}
