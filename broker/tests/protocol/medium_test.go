//go:build full

package protocol_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"os"
	"regexp"
	"slices"
	"testing"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/session"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
	"weida/segment"
)

var bodyLabel = regexp.MustCompile(`<body \w+ \d+>`)

// labelsInFiles returns, sorted, the labels with which a node's large bodies start. A body that was sent again after a
// change of leader may have several files, and is listed once.
func labelsInFiles(r *rig.Cluster, i int) (labels []string) {
	r.T.Helper()
	for _, name := range r.BodyFileNames(i) {
		content, err := os.ReadFile(name)
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			r.T.Fatal(err)
		}
		if label := bodyLabel.Find(content); label != nil {
			labels = append(labels, string(label))
		}
	}
	slices.Sort(labels)
	return slices.Compact(labels)
}

// Only a body above the medium size gets a file. All are peeked and delivered after a restart. The leadership may move
// at any time, so the producer and the consumer have ids.
func TestMediumBodiesGetNoFiles(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3)
		r.MakeQueue("q", control.QueueSpec{Replicas: 3})
		source, stored := newBodySource(t), make(map[uint64][]byte)
		var files []string // the labels of the bodies that must have a file
		publish := func(id string) {
			t.Helper()
			p := r.Producer(r.Client(), "q", client.ProducerOptions{ID: id, Want: wire.Stored(wire.Flushed)})
			for _, n := range []int{segment.InlineMax, segment.InlineMax + 1, segment.MediumMax, segment.MediumMax + 1} {
				label := fmt.Sprintf("<body %s %d>", id, n)
				body := append([]byte(label), source.sized(1, n-len(label))[0]...)
				result, err := p.Publish(r.Ctx, client.Message{Body: bytes.NewReader(body), Length: int64(n)})
				if err != nil || result.Outcome != client.OK || stored[result.Offset] != nil {
					t.Fatalf("%s: %+v, %v", label, result, err)
				}
				stored[result.Offset] = body
				if n > segment.MediumMax {
					files = append(files, label)
				}
			}
			r.Check(p.Close(r.Ctx))
			slices.Sort(files)
			for i := range r.Nodes {
				r.Until("every node has the files", func() bool { return len(labelsInFiles(r, i)) >= len(files) })
				if got := labelsInFiles(r, i); !slices.Equal(got, files) {
					t.Fatalf("n%d has files of %v, want %v", i+1, got, files)
				}
			}
		}
		publish("p")
		r.StopAll()
		r.StartAll()
		rt, peeked := route{client: r.Client(), queue: "q"}, 0
		for d := range r.Each(rt.client.Peek(r.Ctx, rt.queue, client.PeekOptions{})) {
			compareBody(t, d, stored[d.Offset])
			peeked++
		}
		if peeked != len(stored) {
			t.Fatalf("a peek showed %d of %d messages", peeked, len(stored))
		}
		k := r.Consumer(rt.client, rt.queue, client.ConsumerOptions{Subscription: "s"})
		defer k.Close()
		left := maps.Clone(stored)
		for d := range r.Each(k.Deliveries(r.Ctx)) {
			got, err := io.ReadAll(d.Body())
			if err != nil { // a new leader delivers the message again
				t.Logf("offset %d: %v", d.Offset, err)
				continue
			}
			if !bytes.Equal(got, stored[d.Offset]) {
				t.Fatalf("offset %d: %d bytes differ from the %d published", d.Offset, len(got), len(stored[d.Offset]))
			}
			r.Check(d.Accept(r.Ctx))
			if delete(left, d.Offset); len(left) == 0 {
				return
			}
		}
		t.Fatalf("%d bodies were not delivered", len(left))
	})
}

// Once consumers that do not read have used up a connection's memory for medium bodies, further ones are still
// delivered, and a published one gets a file. The memory is free again when they have read.
func TestMediumBodiesBeyondTheMemoryLimit(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 1)
		r.AwaitNewestVersion()
		r.MakeQueue("q", control.QueueSpec{Replicas: 1})
		rt, source := route{client: r.Client(), queue: "q"}, newBodySource(t)
		const count = session.ConnectionMediumMax/segment.MediumMax + 1
		stored := rt.publish(t, source.sized(count, segment.MediumMax), 1, 4)
		var held []*client.Delivery
		for range count {
			k := r.Consumer(rt.client, rt.queue, client.ConsumerOptions{Limit: 1})
			defer k.Close()
			next, stop := iter.Pull2(k.Deliveries(r.Ctx))
			defer stop()
			d, err, _ := next()
			r.Check(err)
			held = append(held, d)
		}
		if rt.publish(t, source.sized(1, segment.MediumMax), 1, 1); r.BodyFiles(0) != 1 {
			t.Fatalf("%d body files while the memory is used up, want 1", r.BodyFiles(0))
		}
		for _, d := range held {
			compareBody(t, d, stored[d.Offset])
		}
		if rt.publish(t, source.sized(1, segment.MediumMax), 1, 1); r.BodyFiles(0) != 1 {
			t.Fatalf("%d body files after the memory was freed, want 1", r.BodyFiles(0))
		}
	})
}
