package main

import (
	"reflect"
	"slices"

	"weida/broker/queue"
)

// historyModel is the part of a model that a history run needs.
type historyModel struct {
	plain queue.State   // has applied the same commands, without history
	last  queue.History // after the previous command
}

// followHistory judges what a command has cut. It returns the effects that the command has without history, by which
// the rest of the model follows the backlog. ok is false if the command does not concern a backlog.
func (m *model) followHistory(c *appliedCommand, effects []queue.Effect) (_ []queue.Effect, ok bool) {
	m.checkCut(c)
	switch {
	case c.Kind == queue.StoreIndex && len(effects) == 0:
		m.count(indexStored)
		return nil, false
	case c.Kind == queue.StoreIndex || c.Kind == queue.CutHistory || c.Kind == queue.ChangeReader:
		return nil, false
	case m.l.state.Policy().Stream:
		if len(effects) > 0 && effects[0].Kind == queue.Published {
			offset := effects[0].Offset
			m.byOff[offset] = &tracked{stored: m.l.stored[offset], offset: offset, left: true}
			m.counts.Streamed++
		}
		return nil, false
	}
	command := c.Command
	if command.Policy != nil {
		command.Policy = new(*c.Policy)
		command.Policy.HistoryAge, command.Policy.HistoryBytes = 0, 0
	}
	plain := m.history.plain.Apply(command, nil)
	if !reflect.DeepEqual(withoutFreed(plain), withoutFreed(effects)) {
		m.k.fail("S5 g%d: %+v has the effects %+v, and without history %+v", m.g, command, effects, plain)
	}
	return plain, true
}

func withoutFreed(effects []queue.Effect) []queue.Effect {
	frees := func(e queue.Effect) bool { return e.Kind == queue.Freed }
	return slices.DeleteFunc(append([]queue.Effect{}, effects...), frees)
}

// checkCut checks that the newest message that a command has cut was beyond a limit.
func (m *model) checkCut(c *appliedCommand) {
	before, now, limits := m.history.last, m.l.state.History(), m.l.limits
	if m.history.last = now; !before.Kept || now.First == before.First || m.replay {
		return
	}
	var bytes uint64
	for offset := now.First; offset < now.End; offset++ {
		bytes += uint64(len(m.l.stored[offset].m.storedBody())) + queue.MessageCost
	}
	switch newest := m.l.stored[now.First-1]; {
	case now.First < before.First:
		m.k.fail("S3 g%d: the history was %+v, and is %+v", m.g, before, now)
	case c.Kind == queue.CutHistory && now.First <= c.Offset:
		m.count(cutByAdmin)
	case limits.Bytes != 0 && bytes >= limits.Bytes:
		m.count(cutBySize)
	case limits.Age != 0 && m.l.early(span{from: newest.proposed, length: microsOf(limits.Age)}, m.now) == 0:
		m.count(cutByAge)
	default:
		m.k.fail("S3 g%d: %v of %v is cut; %d bytes stay, under %+v", m.g, newest.m, newest.proposed, bytes, limits)
	}
}
