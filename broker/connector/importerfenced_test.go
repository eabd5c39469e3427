package connector_test

import (
	"testing"

	"weida/broker/client"
	"weida/broker/connector/driver"
	"weida/broker/wire"
)

// The source's connection misses position 2, as if the connector had received it on another node.
func TestRemoteSourceConnectsAgainAfterAnotherNodeRanIt(t *testing.T) {
	t.Parallel()
	r, m := newRig(t), newMemory()
	m.add("p", 1, "a")
	o := r.through(m, memorySpec("source", "none"))
	u := r.run(o)
	u.untilTrue("settled", m.allSettled)
	list, _ := r.peek()
	other, err := r.client().Producer(r.ctx, "q", client.ProducerOptions{
		Want: wire.Stored(wire.Flushed), ID: list[0].Producer,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close(r.ctx)
	m.set(func() {
		for i, body := range []string{"b", "c"} {
			message := driver.Message{Body: []byte(body)}
			m.log = append(m.log, driver.Received{Message: message, Partition: "p", Position: uint64(i + 2), Tag: uint64(i + 1)})
		}
		m.settled = append(m.settled, m.opens == 1, false)
		m.onOpen = func(driver.Options) error {
			m.settled[1], m.onOpen = false, nil
			return nil
		}
	})
	u.untilTrue("settled", func() bool { return m.is(func() bool { return m.settled[2] }) })
	u.stop()
	r.has("a", "b", "c")
}
