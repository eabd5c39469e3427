//go:build full

package connectortest_test

import (
	"strings"
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/connector"
	"weida/broker/wire"
)

// BenchmarkRemote moves messages of 100 bytes through a driver that costs almost nothing, and with the bare client.
func BenchmarkRemote(b *testing.B) {
	const n = 50_000
	r, body := newRig(b), strings.Repeat("x", 100)
	spent := make(map[string]time.Duration)
	timed := func(name string, f func()) {
		start := time.Now()
		f()
		spent[name] += time.Since(start)
	}
	move := func(m *memory, direction string) func() {
		return func() {
			u := r.run(r.through(m, memorySpec(direction, "duplicates")))
			u.until("moved", func(s connector.Status) bool { return s.Messages == n })
			u.stop()
		}
	}
	for round := 0; b.Loop(); round++ {
		m := newMemory()
		for i := range n {
			m.add("p", uint64(round*n+i+1), body)
		}
		timed("source", move(m, "source"))
		timed("sink", move(m, "sink"))
		timed("producer", func() {
			p, err := r.Client().Producer(r.Ctx, "q", client.ProducerOptions{Want: wire.Stored(wire.Flushed), ID: "bare"})
			for i := 0; i < n && err == nil; i++ {
				err = p.Send(r.Ctx, client.Message{Bytes: m.log[i].Body}, nil)
			}
			if err != nil || p.Close(r.Ctx) != nil {
				b.Fatal("the bare producer failed: ", err)
			}
		})
		timed("consumer", func() { r.drain("q", n) })
	}
	for name, d := range spent {
		b.ReportMetric(float64(b.N*n)/d.Seconds(), name+"-msg/s")
	}
}
