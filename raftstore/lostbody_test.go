package raftstore

import (
	"testing"

	"weida/raftstore/internal/codec"
	"weida/raftstore/internal/transfer"
	"weida/segment"
	"weida/wal"
)

// The leader's segment fills while it cannot commit. Neither a scrub nor a reader meets the damage.
func TestBodyDamagedBeforeItIsAppliedIsRepaired(t *testing.T) {
	g := newRunGroup(t, HostOptions{ScrubOff: true})
	g.leave()
	g.publish(400, 1000)
	g.tick(2)
	applied := g.status(0).Marks.Applied
	g.drop = func(p *packet) bool { return p.from == g.nodes[1].id }
	g.propose(Item{HasBody: true, Inline: []byte(textOf(0, 100))})
	g.nodes[0].flip(1, textOf(0, 100), 5)
	g.publish(200, 1000)
	if g.tick(2); g.status(0).Marks.Applied != applied || g.status(0).Damage.Open != 1 {
		t.Errorf("before the commit: %+v, %+v", g.status(0).Marks, g.status(0).Damage)
	}
	g.drop = nil
	g.comeBack(1 << 30)
	g.until("it is repaired and sealed", func() bool {
		return g.status(0).Damage.Open == 0 && g.machines[0].group.(*replica).log.HasSegment(1, true)
	})
	g.awaitWhole()
	c := segment.Commit{Ref: g.machines[0].runs[0].First, Length: 100, Digest: segment.DigestOf([]byte(textOf(0, 100)))}
	c.Ref.Seq += 400
	for i, m := range g.machines {
		if b, err := readBody(m.group, c); string(b) != textOf(0, 100) {
			t.Errorf("replica %d: %v", i, err)
		}
	}
}

// A worker finds a body missing, and the body arrives before the shard responds.
func TestBodyOnItsWayToTheLogIsNotLacking(t *testing.T) {
	for how, want := range map[string]codec.PayloadKind{
		"missing": codec.LackingFrame, "held": codec.AbsentFrame, "written": codec.AbsentFrame,
	} {
		g := newRunGroup(t, HostOptions{})
		g.publish(100, 10)
		r, ref := g.machines[1].group.(*replica), g.machines[0].runs[0].First
		ref.Seq += 100
		wants := []codec.Want{{Index: 1, Body: segment.Commit{Ref: ref}, Loose: true, Survey: true}}
		found := transfer.Request{From: 1, Wants: wants}.Read(r.log)
		switch how {
		case "held":
			r.writer.held = []logAppend{{batches: []batch{{app: wal.Append{Bodies: []wal.Body{{Ref: ref}}}}}}}
		case "written":
			g.publish(100, 10)
		}
		r.respond(found)
		if got := codec.PayloadKind(r.bodies.out.to(1).payload[0].Data[0]); got != want {
			t.Errorf("%s: the response is of kind %d", how, got)
		}
	}
}

// A tombstone would hide a message that is still in its queue.
func TestLostBodyIsNotSettledWithoutAHistory(t *testing.T) {
	c, _ := scrubbed(t, 1, 3, 3000)
	denied := 0
	c.drop = func(p *packet) bool {
		for _, one := range payloads(t, p) {
			switch one.Kind {
			case codec.LackingFrame:
				denied++
			case codec.SettledFrame:
				t.Errorf("node %d sends %+v", p.from, one)
			default:
			}
		}
		return false
	}
	for _, n := range c.nodes {
		n.flip(1, textOf(1, 3000), 5)
	}
	c.until("they have asked each other", func() bool { return denied > 40 })
}
