package queue

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"

	"weida/broker/control/extension"
	"weida/internal/varint"
)

// offsetMax is an offset that no queue reaches. A snapshot with a higher one is damaged.
const offsetMax = 1 << 62

// Restorer reads a snapshot incrementally, in pieces of any size. It allocates no more than the input's length
// justifies. The zero value is ready to use.
type Restorer struct {
	s       State
	pending []step // what is still to be read; the last step is next
	step    step   // the step that is reading an item
	begun   bool   // pending has been filled
	rest    []byte // the start of an incomplete item
	err     error
	groups  groupsRestorer
	history historyRestorer

	schedule columnsPosition

	key, value uint64            // of the previous item of the step
	slot       uint64            // of the producer that is being read
	due        map[uint64]uint64 // by slot: present messages that have to be among its outcomes
	before     stretch           // the previous stretch
	below      uint64            // present messages below the cursor
	inSkipped  uint64            // present messages in the skipped ranges, and fresh ones in priorities
	detailed   int               // subscriptions whose details were read
	// These are the lowest indexes of subscriptions that may still get a token, a role, a priority and an owner.
	nextToken, nextRole, nextRanked, nextOwner uint64
	claims                                     bool // the snapshot has a list of claims
	counted                                    bool // the snapshot has the number of compressed messages
	block                                      extension.Reader

	lastKey      keyRecord // the idempotency key that was read last
	repeatedSlot uint64    // the last producer whose repeated sequence was read
	rejectedSlot uint64    // likewise for rejected sequences
}

// reader reads one item, and returns why it is invalid, or "". It changes nothing if the input ends within the item.
type reader func(*Restorer, *decoder) string

// step reads n items of one kind.
type step struct {
	read    reader
	name    string // precedes the cause of a refusal, if it is not ""
	n, done uint64
}

// expect makes n items the next to be read.
func (r *Restorer) expect(n uint64, name string, read reader) {
	if n > 0 {
		r.pending = append(r.pending, step{read: read, name: name, n: n})
	}
}

// expectEach makes one item of each reader the next to be read.
func (r *Restorer) expectEach(readers ...reader) {
	for _, read := range slices.Backward(readers) {
		r.expect(1, "", read)
	}
}

// Write takes the next bytes. It copies what it keeps. After an error the snapshot is refused.
func (r *Restorer) Write(b []byte) error {
	for len(b) > 0 && r.err == nil {
		n := min(len(b), pieceBytes)
		r.feed(b[:n])
		b = b[n:]
	}
	return r.err
}

func (r *Restorer) feed(b []byte) {
	if len(r.rest) > 0 {
		b = append(r.rest, b...)
	}
	if !r.begun {
		r.begun = true
		r.expectEach((*Restorer).version)
	}
	d := newDecoder(b)
	for len(d.Rest) > 0 && len(r.pending) > 0 {
		at := d.Rest
		if r.readItem(&d); errors.Is(d.Err, varint.ErrShort) {
			r.rest = append(r.rest[:0], at...)
			return
		}
	}
	if err := d.End(); err != nil {
		r.err = fmt.Errorf("queue: snapshot: %w", err)
	}
	r.rest = r.rest[:0]
}

// readItem reads one item of the next step. It counts the item first, because the reader may add steps.
func (r *Restorer) readItem(d *decoder) {
	i := len(r.pending) - 1
	if r.step = r.pending[i]; r.step.done == 0 {
		r.key, r.value = 0, 0
	}
	if r.pending[i].done++; r.pending[i].done == r.step.n {
		r.pending = r.pending[:i]
	}
	switch cause := r.step.read(r, d); {
	case d.Err != nil:
		r.pending = append(r.pending[:i], r.step)
	case cause != "" && r.step.name != "":
		d.Fail(r.step.name + ": " + cause)
	case cause != "":
		d.Fail(cause)
	}
}

// Finish verifies the complete snapshot and returns its state. It may be called once.
func (r *Restorer) Finish() (*State, error) {
	if r.err != nil {
		return nil, r.err
	}
	err := varint.ErrShort
	if r.s.extended {
		err = fmt.Errorf("version %d: %w", snapshotVersionExtended, varint.ErrShort)
	} else if r.claims {
		err = fmt.Errorf("version %d: %w", snapshotVersionClaims, varint.ErrShort)
	}
	if r.begun && len(r.pending) == 0 {
		err = r.check()
	}
	if err = cmp.Or(err, r.s.subs.checkLimits()); err != nil {
		r.err = fmt.Errorf("queue: snapshot: %w", err)
		return nil, r.err
	}
	s := r.s
	s.keys.reindex()
	*r = Restorer{err: errors.New("queue: snapshot: Finish was already called")}
	return &s, nil
}

// Restore returns the state of a snapshot that is in memory.
func Restore(b []byte) (*State, error) {
	var r Restorer
	if err := r.Write(b); err != nil {
		return nil, err
	}
	return r.Finish()
}

func (r *Restorer) version(d *decoder) string {
	v := d.Byte()
	switch {
	case v == snapshotVersionLosses && r.s.losses.count == 0:
		r.expectEach((*Restorer).lossCount, (*Restorer).version)
		return ""
	case v == snapshotVersionLosses:
		return "a second list of data-loss events"
	case v < snapshotVersion || v > snapshotVersionBlock:
		return fmt.Sprintf("it is of version %d and this build reads versions %d to %d; nothing was read or changed: "+
			"start the build that wrote it", v, snapshotVersion, snapshotVersionBlock)
	}
	r.claims, r.s.extended = v >= snapshotVersionClaims, v >= snapshotVersionExtended
	for _, section := range slices.Backward(snapshotSections) {
		if section.since <= v {
			r.expectEach(section.read)
		}
	}
	return ""
}

func (r *Restorer) head(d *decoder) string {
	s := State{extended: r.s.extended, losses: r.s.losses}
	s.backlog.next, s.backlog.cursor = d.Uint(), d.Uint()
	s.counts.Accepted, s.counts.Rejected, s.counts.Purged, s.counts.Released = d.Uint(), d.Uint(), d.Uint(), d.Uint()
	s.limits.messages, s.limits.bytes = d.Uint(), d.Uint()
	s.producers.slotsUsed = d.Uint()
	turn := d.Uint()
	s.limits.closed = d.Bool()
	left := d.Uint()
	switch next, used := s.backlog.next, s.producers.slotsUsed; {
	case d.Err != nil:
		return ""
	case next > offsetMax || max(s.backlog.cursor, s.losses.last().FromOffset) > next:
		return "messages beyond the end"
	case max(s.counts.Accepted, s.counts.Rejected, s.counts.Purged) > next:
		return "more went out than came in"
	case turn >= RaisedSubscriptionsMax || left > min(2*ProducersMax, used) || used > offsetMax:
		return "more subscriptions or producers than a queue has"
	}
	s.subs.turn = int(turn)
	r.s = s
	r.expect(left, "", (*Restorer).producer)
	return ""
}

func (r *Restorer) secondHead(d *decoder) string {
	t := clock{ticked: d.Bool(), wall: d.Int(), now: d.Uint(), first: d.Uint()}
	ttlSince, policy, c := d.Uint(), decodePolicy(d), r.s.counts
	c.DeadLettered, c.Redriven, c.Expired, c.Exhausted, c.TimedOut = d.Uint(), d.Uint(), d.Uint(), d.Uint(), d.Uint()
	lastRank, m := d.Uint(), move{lastSeq: d.Uint(), target: d.Uint()}
	switch {
	case d.Err != nil:
	case t.now > timeMax || max(t.first, ttlSince) > t.now || !t.ticked && t != clock{}:
		return "a queue time that no Tick sets"
	case max(c.DeadLettered, c.Redriven, c.Expired, c.Exhausted) > r.s.backlog.next:
		return "more went out than came in"
	case m.lastSeq > seqMax+MoveMax:
		return "a sequence of a move beyond its bound"
	default:
		r.s.clock, r.s.policy, r.s.counts, r.s.subs.lastRank, r.s.moves.move = t, policy, c, lastRank, m
		r.s.expiries.ttlSince = ttlSince
	}
	return ""
}

// attempt reads the offset and attempt count of an assigned message into a tree.
func (r *Restorer) attempt(d *decoder, into *tree[uint64]) string {
	gap, attempts := d.Uint(), d.Uint()
	if d.Err != nil {
		return ""
	}
	offset, ok := r.nextKey(gap)
	switch {
	case !ok:
		return "the offset does not rise"
	case offset >= r.s.backlog.cursor:
		return "it was never assigned"
	case attempts == 0 || attempts > offsetMax:
		return "its attempt count is out of range"
	case !r.s.Holds(offset):
		return "it is not present"
	}
	treePut(into, offset, attempts)
	return ""
}

// snapshotSections are in the order of a snapshot, each with the first version that has it.
var snapshotSections = []struct {
	since byte
	read  reader
}{
	{snapshotVersion, (*Restorer).head},
	{snapshotVersion, (*Restorer).stretch},
	{snapshotVersion, list("a returned message", math.MaxUint64, (*Restorer).returned)},
	{snapshotVersion, (*Restorer).subsCount},
	{snapshotVersionClaims, (*Restorer).claimsCount},
	{snapshotVersionExtended, (*Restorer).secondHead},
	{snapshotVersionExtended, list("publish times", marksMax, keyedItem((*Restorer).mark))},
	{snapshotVersionExtended, list("producer activity", ProducersMax, keyedItem((*Restorer).activity))},
	{snapshotVersionExtended, list("subscription details", RaisedSubscriptionsMax, (*Restorer).subDetails)},
	{snapshotVersionExtended, list("lease holders", SubscriptionsMax, (*Restorer).leaseHolder)},
	{snapshotVersionExtended, list("leases", offsetMax, (*Restorer).lease)},
	{snapshotVersionExtended, list("skipped messages", offsetMax, keyedItem((*Restorer).skipped))},
	{snapshotVersionExtended, list("moved messages", MoveMax, (*Restorer).moved)},
	{snapshotVersionExtended, list("delayed messages", offsetMax, columnItem(0, (*Restorer).refuseDue))},
	{snapshotVersionExtended, list("attempts of delayed messages", offsetMax, columnItem(1, (*Restorer).refuseAttempts))},
	{snapshotVersionExtended, list("dead messages", offsetMax, columnItem(2, (*Restorer).refuseDead))},
	{snapshotVersionExtended, list("deadlines", offsetMax, columnItem(3, (*Restorer).refuseTime))},
	{snapshotVersionExtended, list("expiry times", offsetMax, columnItem(4, (*Restorer).refuseTime))},
	{snapshotVersionExtended, list("paused expiry times", offsetMax, columnItem(5, (*Restorer).refuseTime))},
	{snapshotVersionExtended, list("old tombstones", TombstonesMax/2, keyedItem((*Restorer).oldTombstone))},
	{snapshotVersionExtended, list("tombstones", TombstonesMax/2, keyedItem((*Restorer).youngTombstone))},
	{snapshotVersionBlock, (*Restorer).extensionField},
}

const outOfOrder = "they are out of order"

// nextKey adds a gap to the previous key. ok is false if the key does not rise.
func (r *Restorer) nextKey(gap uint64) (key uint64, ok bool) {
	r.key += gap
	return r.key, r.key >= gap && (gap > 0 || r.step.done == 0)
}

// list returns the reader of a count of at most limit, and of as many items.
func list(name string, limit uint64, item reader) reader {
	return func(r *Restorer, d *decoder) string {
		n := d.Uint()
		if n > limit {
			return name + ": there are too many"
		}
		r.expect(n, name, item)
		return ""
	}
}

// keyedItem returns the reader of an item that has a key and one number.
func keyedItem(restore func(r *Restorer, key, v uint64) string) reader {
	return func(r *Restorer, d *decoder) string {
		gap, v := d.Uint(), d.Uint()
		if d.Err != nil {
			return ""
		}
		if key, ok := r.nextKey(gap); ok {
			return restore(r, key, v)
		}
		return outOfOrder
	}
}

// columnItem returns the reader of a column, by its index in columnsOf.
func columnItem(i int, refuse func(r *Restorer, offset, v uint64) string) reader {
	return func(r *Restorer, d *decoder) string {
		gap, difference := d.Uint(), d.difference()
		if d.Err != nil {
			return ""
		}
		offset, ok := r.nextKey(gap)
		r.value += difference
		switch {
		case !ok:
			return outOfOrder
		case !r.s.Holds(offset):
			return "the message is not present"
		}
		cause := refuse(r, offset, r.value)
		columnsOf(&r.s)[i].put(offset, r.value)
		return cause
	}
}

func (r *Restorer) refuseTime(_, time uint64) string {
	if time == 0 || time > r.s.clock.after(durationMax) {
		return "the time is out of range"
	}
	return ""
}
