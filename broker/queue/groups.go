package queue

// With Policy.GroupConcurrency, a message may belong to a message group. A group has at most that many admitted
// messages, which are ready, delayed or under delivery. Its other messages are blocked, and are admitted in the order
// in which they joined. A message leaves its group when it is dead or removed.
//
// A ready message of a group waits in a line. It gets a new ticket whenever it enters that line, so groups take turns.
//
// Assigning the lowest offset would not be fair: fifty old backlogs would keep ten workers from ever reaching a new
// group. With tickets, that group waits for one turn of each other group.

// MessageGroupsMax limits the message groups of a queue.
const MessageGroupsMax = 1_000_000

// ticketBits is the position of the priority in a rank.
const ticketBits = 64 - priorityBits

// messageGroups holds the message groups, and the place of each message that has one. The zero value is empty.
type messageGroups struct {
	byHash tree[messageGroup] // none is empty

	// The columns have offsets as keys.
	owner    column    // the group of each admitted message
	lines    [2]column // by readiness: the rank of each ready message; the lowest is assigned next
	attempts column    // of the messages in lines[readyReturned]
	next     column    // the successor of each blocked message; the last of a group names itself
	due      column    // when the delay of a blocked message ends
	later    column    // the group of each delayed message that joins it when it is due

	tickets uint64 // given out since the queue last had no group
	// yields says that a message without a group is assigned next, if its priority equals that of the line's first.
	yields bool
}

type messageGroup struct {
	first, last              uint64 // of the blocked messages
	blocked, admitted, later uint64
	concurrency              uint64 // the last that the policy had
}

func (g *messageGroup) messages() uint64 { return g.blocked + g.admitted + g.later }

func (m *messageGroups) empty() bool { return m.byHash.len == 0 }

// columns returns all columns, in the order of a snapshot.
func (m *messageGroups) columns() [7]*column {
	return [...]*column{&m.owner, &m.lines[readyFresh], &m.lines[readyReturned], &m.attempts, &m.next, &m.due, &m.later}
}

func (m *messageGroups) freeze() messageGroups {
	frozen := *m
	m.byHash.freeze()
	for _, c := range m.columns() {
		c.freeze()
	}
	return frozen
}

// refusal returns why a group cannot take another message, or 0. limit is Policy.GroupMessages.
func (m *messageGroups) refusal(hash, limit uint64) Reason {
	switch g, exists := m.byHash.get(hash); {
	case !exists && m.byHash.len >= MessageGroupsMax:
		return TooManyGroups
	case limit != 0 && g.messages() >= limit:
		return GroupFull
	}
	return 0
}

// edit returns a group, and adds it if it is new. The pointer is valid until the next change of byHash.
func (m *messageGroups) edit(hash uint64) *messageGroup {
	if g := treeEdit(&m.byHash, hash); g != nil {
		return g
	}
	treePut(&m.byHash, hash, messageGroup{})
	return treeEdit(&m.byHash, hash)
}

func (m *messageGroups) delete(hash uint64) {
	if treeDelete(&m.byHash, hash); m.empty() {
		m.tickets, m.yields = 0, false
	}
}

// block appends a message to the blocked ones of a group.
func (m *messageGroups) block(g *messageGroup, offset uint64) {
	if g.blocked == 0 {
		g.first = offset
	} else {
		m.next.put(g.last, offset)
	}
	m.next.put(offset, offset)
	g.last = offset
	g.blocked++
}

// unblock removes the first blocked message of a group, and returns it.
func (m *messageGroups) unblock(g *messageGroup) (offset uint64) {
	offset = g.first
	g.first, _ = m.next.take(offset)
	g.blocked--
	return offset
}

func (m *messageGroups) ready() int { return m.lines[readyFresh].len + m.lines[readyReturned].len }

func (m *messageGroups) isReady(offset uint64) bool {
	return m.lines[readyFresh].has(offset) || m.lines[readyReturned].has(offset)
}

// enterLine makes an admitted message ready.
func (m *messageGroups) enterLine(offset, attempts uint64, priority uint8) {
	m.tickets++
	how := readyFresh
	if attempts > 0 {
		how = readyReturned
		m.attempts.put(offset, attempts)
	}
	m.lines[how].put(offset, uint64(priorityMax-priority)<<ticketBits|m.tickets)
}

// leaveLine undoes enterLine. ok is false if the message is in no line.
func (m *messageGroups) leaveLine(offset uint64) (attempts uint64, ok bool) {
	if _, ok = m.lines[readyFresh].take(offset); ok {
		return 0, true
	}
	m.lines[readyReturned].take(offset)
	return m.attempts.take(offset)
}

// nextLine returns the line that has the next message, and that message's priority. With fresh, it considers only
// messages that were never assigned. The line is nil if there is no message.
func (m *messageGroups) nextLine(fresh bool) (line *column, priority uint16) {
	line = &m.lines[readyFresh]
	if returned := &m.lines[readyReturned]; !fresh && returned.least() < line.least() {
		line = returned
	}
	if line.len == 0 {
		return nil, 0
	}
	return line, priorityMax - uint16(line.least()>>ticketBits)
}

// firstReady returns the lowest ready message from an offset on, or math.MaxUint64.
func (m *messageGroups) firstReady(from uint64) uint64 {
	return min(m.lines[readyFresh].firstFrom(from), m.lines[readyReturned].firstFrom(from))
}

// keep forgets all messages but those in a list, which are under delivery or in a move.
func (m *messageGroups) keep(list []delivery) {
	before := m.freeze()
	m.byHash.clear()
	for _, c := range m.columns() {
		c.clear()
	}
	m.tickets, m.yields = 0, false
	for _, d := range list {
		if hash, ok := before.owner.get(d.offset); ok {
			former, _ := before.byHash.get(hash)
			g := m.edit(hash)
			g.concurrency = former.concurrency
			g.admitted++
			m.owner.put(d.offset, hash)
		}
	}
}

// dropBlocked removes the blocked messages for which drop returns true from their groups.
func (m *messageGroups) dropBlocked(drop func(offset uint64) bool) {
	before := m.byHash.freeze()
	before.from(0, func(hash uint64, _ *messageGroup) bool {
		g := treeEdit(&m.byHash, hash)
		for range g.blocked {
			if offset := m.unblock(g); drop(offset) {
				m.due.take(offset)
			} else {
				m.block(g, offset)
			}
		}
		return true
	})
}
