package credit

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"weida/fuzz/testbed/testseed"
)

func init() { testseed.FixRapid() }

// channel.perform checks that each action is safe, and checkAtRest that no consumer is left waiting.
func TestAnyEventsKeepTheCountsAndServeEveryConsumer(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		ch := newChannel(t.Fatalf)
		for range 10 {
			for range 60 {
				if len(ch.consumers) == 0 || rapid.IntRange(0, 4).Draw(t, "of the channel") == 4 {
					ch.drawChannelEvent(t)
				} else {
					ch.drawChange(t, rapid.SampledFrom(ch.consumers).Draw(t, "consumer"))
				}
			}
			ch.checkAtRest()
		}
	})
}

func (ch *channel) drawChannelEvent(t *rapid.T) {
	flag := func(name string) bool { return rapid.Bool().Draw(t, name) }
	switch rapid.SampledFrom([]string{"qos", "time", "consume", "declare", "reader", "conditions"}).Draw(t, "event") {
	case "qos":
		count := rapid.SampledFrom([]uint64{1, 2, 0, 5, 300}).Draw(t, "count")
		ch.qos(Qos{Count: count, Global: flag("global"), EndsGlobal: flag("ends global")})
	case "time":
		ch.pass(rapid.SampledFrom([]time.Duration{10, 60, 250, 1100}).Draw(t, "ms") * time.Millisecond)
	case "consume":
		ch.consume(Options{flag("no ack"), flag("urgent"), flag("costly"), flag("empty")})
	case "declare":
		ch.step(Declared{})
	case "reader":
		ch.step(CountTaken{})
	case "conditions":
		ch.now.WindowBytes = rapid.Int64Range(-1, WindowBytesMax).Draw(t, "window")
		ch.now.Writable = flag("writable")
		ch.now.Writes += rapid.Uint64Range(0, 1).Draw(t, "writes")
	}
}

// drawChange leaves out an event that the listener could not pass now.
func (ch *channel) drawChange(t *rapid.T, p *party) {
	events := []string{"arrive", "ack", "arrive", "withdraw", "resume", "commit", "delay", "starve", "stall", "stop"}
	switch event := rapid.SampledFrom(events).Draw(t, "change"); {
	case event == "arrive" && !p.undecided && !p.refused: // also without credit, as if it had been on its way
		p.kept = p.Urgent && rapid.Bool().Draw(t, "kept")
		ch.arrive(p, rapid.Int64Range(1, 1<<20).Draw(t, "cost"))
	case event == "ack" && p.open > 0:
		ch.ack(p)
	case event == "withdraw" && p.refused:
		ch.withdraw(p)
	case event == "resume" && p.waitsForMemory > 0:
		ch.resume(p)
	case event == "commit" && !p.NoAck && p.committing < p.open:
		p.committing++
		ch.change(p, Committing)
	case event == "delay":
		ch.step(Change{Consumer: p.id, Kind: Delayed, Urgent: rapid.Bool().Draw(t, "urgent")})
	case event == "starve":
		p.waitsForMemory++
		p.credit = p.arrived
		ch.change(p, Starved)
	case event == "stall":
		p.waitsForMemory++
		ch.change(p, Stalled)
	case event == "stop" && rapid.IntRange(0, 9).Draw(t, "really") == 5:
		p.stopped = true
		ch.change(p, Stopped)
	}
}

// checkAtRest ends the commits and the waits for the socket and for memory. A consumer must then have credit exactly if
// it has room, and the channel needs no timer.
func (ch *channel) checkAtRest() {
	ch.now.Writable = true
	for range 2 { // the first round may refuse deliveries
		for _, p := range ch.consumers {
			for p.committing > 0 {
				ch.ack(p)
			}
			for p.waitsForMemory > 0 {
				ch.resume(p)
			}
			if p.refused {
				ch.withdraw(p)
			}
		}
		ch.pass(3 * time.Second)
	}
	for _, p := range ch.consumers {
		room, hasCredit := ch.hasRoom(p), p.unusedCredit() > 0
		if p.undecided || (!p.stopped && room != hasCredit && (room || !p.NoAck)) {
			ch.fatalf("%+v has room: %t; its limit is %d", p, room, ch.flow.Limit(p.id))
		}
	}
	if due := ch.flow.Deadline(); !due.IsZero() {
		ch.fatalf("a channel at rest has the deadline %v", due)
	}
}
