package raftstore

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"weida/fsync"
	"weida/fsync/faultfs"
	"weida/fsync/memfs"
	"weida/fuzz/testbed/testseed"
	"weida/raftstore/internal/fixture"
	"weida/segment"
	"weida/wal"
)

// rig is one node on an in-memory disk, stepped on the test's goroutine.
type rig struct {
	t      *testing.T
	disk   *memfs.FS
	fs     *faultfs.FS
	fl     *fsync.Flusher
	store  *wal.Store
	host   *Host
	opts   HostOptions
	wal    wal.Options
	flush  fsync.Strategy
	events []Event
}

const rigDir = "/data"

func newRig(t *testing.T) *rig { return newRigWith(t, HostOptions{Shards: 2}) }

func newRigWith(t *testing.T, o HostOptions) *rig {
	r := &rig{t: t, disk: memfs.New(), opts: o}
	r.boot()
	return r
}

// boot starts the node on the disk's current content.
func (r *rig) boot() {
	r.t.Helper()
	r.fs = faultfs.New(r.disk)
	root, err := r.fs.OpenDir("/")
	if err != nil {
		r.t.Fatal(err)
	}
	r.fl = fsync.NewFlusher(fsync.Options{Root: root, Strategy: r.flush})
	o := r.wal
	o.Flusher, o.Boot = r.fl, segment.Boot(r.disk.BootID())
	o.Watermarks = r.fs.Memory(r.disk.Memory())
	if r.store, err = wal.OpenStore(r.fs, rigDir, o); err != nil {
		r.t.Fatal(err)
	}
	ho := r.opts
	ho.Store = r.store
	ho.Event = func(e Event) { r.events = append(r.events, e) }
	r.events = nil
	r.host = NewHost(ho)
}

// kill ends the process like kill -9 and starts it again.
func (r *rig) kill() {
	r.disk.Kill()
	r.boot()
}

// powerCut cuts the power and starts the node again.
func (r *rig) powerCut(keep memfs.Keep, rng *rand.Rand) {
	r.disk.PowerCut(keep, rng)
	r.boot()
}

func (r *rig) open(g GroupID, m *kv) Group {
	r.t.Helper()
	group, err := r.host.OpenOwner(g, m, OwnerOptions{Create: true})
	if err != nil {
		r.t.Fatal(err)
	}
	m.group = group
	return group
}

// run steps the host, not the flusher, until it has nothing to do.
func (r *rig) run() {
	r.t.Helper()
	for range 10_000 {
		if !r.host.Step() {
			return
		}
	}
	r.t.Fatal("the host does not come to rest")
}

// settle steps host and flusher until neither has anything to do.
func (r *rig) settle() {
	r.t.Helper()
	for range 10_000 {
		worked := r.host.Step()
		worked = r.fl.Step() || worked
		if !worked {
			return
		}
	}
	r.t.Fatal("the node does not come to rest")
}

func (r *rig) stop() {
	r.t.Helper()
	if err := r.host.Stop(); err != nil {
		r.t.Fatal(err)
	}
	if err := r.store.Close(); err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) told(k EventKind) (n int) {
	for _, e := range r.events {
		if e.Kind == k {
			n++
		}
	}
	return n
}

// answer is how one proposal ended.
type answer struct {
	term    Term
	index   Index
	outcome Outcome // Kind 0: appended
}

// held is a body in a kv machine, with the command that stored it.
type held struct {
	Body segment.Commit
	Line string
}

// kv is a Machine that maps keys to bodies, and checks the guarantees that every machine relies on. A command is an
// operation (put, delete, note) and a key, optionally followed by a colon and a unique suffix.
type kv struct {
	BaseMachine
	t     testing.TB
	name  string
	group Group

	state   map[string]held
	answers map[uint64]answer
	asked   map[uint64]bool
	freed   map[uint64]int
	lines   map[uint64][]string // commands of each proposal
	upTo    map[Index]int       // how many lines were applied up to an entry
	refs    map[BodyRef]bool    // inline references applied since the group was opened
	lastRef BodyRef             // greatest inline ref applied
	applied []string            // one line per item
	entries []Index
	marks   []Marks
	role    Role
	term    Term
	lastI   Index
	halted  error
	overdue Index // the last arguments of Overdue, with why
	why     error
	nextTag uint64
	onApply func(Index, []Item)
	onMoved func(Marks)

	replica bool // of a replicated group: its log may start at any index and lose an uncommitted suffix
	leader  Leader
	terms   map[Index]Term // of what was applied

	written bool   // Batch.Written of the next proposals
	losses  []loss // part of the state
	onLost  func(loss)
}

// loss is a data-loss event.
type loss struct {
	After wal.Mark
	Term  Term
}

// covers reports whether an entry is one of those that the event gave up.
func (l loss) covers(entry wal.Mark) bool { return entry.Index > l.After.Index && entry.Term < l.Term }

func (m *kv) Lost(after wal.Mark, term Term) {
	if m.lastI != 0 && after.Index != m.lastI {
		m.t.Errorf("%s: a loss after entry %d, with %d applied", m.name, after.Index, m.lastI)
	}
	m.losses = append(m.losses, loss{after, term})
	if m.onLost != nil {
		m.onLost(loss{after, term})
	}
}

func newKV(t testing.TB, name string) *kv {
	return &kv{
		t: t, name: name,
		state:   map[string]held{},
		answers: map[uint64]answer{},
		asked:   map[uint64]bool{},
		freed:   map[uint64]int{},
		lines:   map[uint64][]string{},
		upTo:    map[Index]int{},
		refs:    map[BodyRef]bool{},
		terms:   map[Index]Term{},
	}
}

func (m *kv) Attach(g Group)   { m.group = g }
func (m *kv) Halted(err error) { m.halted = err }

func (m *kv) Overdue(last Index, why error) { m.overdue, m.why = last, why }

func (m *kv) Appended(tag uint64, t Term, i Index) {
	m.answered(tag, answer{term: t, index: i})
}

func (m *kv) Dropped(tag uint64, o Outcome) {
	if o.Kind == 0 || o.Err == nil {
		m.t.Errorf("%s: tag %d dropped without kind or reason", m.name, tag)
	}
	m.answered(tag, answer{outcome: o})
}

func (m *kv) answered(tag uint64, a answer) {
	if _, twice := m.answers[tag]; twice || !m.asked[tag] {
		m.t.Errorf("%s: tag %d answered twice or never asked", m.name, tag)
	}
	if m.freed[tag] != 0 {
		m.t.Errorf("%s: tag %d freed before its answer", m.name, tag)
	}
	m.answers[tag] = a
}

func (m *kv) Apply(t Term, i Index, items []Item) {
	if i != m.lastI+1 && (!m.replica || m.lastI != 0) {
		m.t.Errorf("%s: entry %d applied after %d", m.name, i, m.lastI)
	}
	m.lastI = i
	m.entries = append(m.entries, i)
	if m.replica {
		m.terms[i] = t
	}
	for _, it := range items {
		cmd := string(it.Command)
		if it.HasBody && !it.Body.Large {
			if !m.lastRef.Less(it.Body.Ref) {
				m.t.Errorf("%s: inline ref %v after %v", m.name, it.Body.Ref, m.lastRef)
			}
			m.lastRef = it.Body.Ref
		}
		if it.HasBody && m.refs[it.Body.Ref] {
			m.t.Errorf("%s: ref %v used twice", m.name, it.Body.Ref)
		}
		m.applied = append(m.applied, cmd)
		key, _, _ := strings.Cut(cmd[1:], ":")
		if old, ok := m.state[key]; ok && (cmd[0] == 'p' || cmd[0] == 'd') {
			m.group.Release(old.Body.Ref)
			delete(m.state, key)
		}
		if cmd[0] == 'p' {
			m.refs[it.Body.Ref] = true
			m.state[key] = held{Body: it.Body, Line: cmd}
		}
	}
	m.upTo[i] = len(m.applied)
	if m.onApply != nil {
		m.onApply(i, items)
	}
}

func (m *kv) Moved(now Marks) {
	if n := len(m.marks); n > 0 {
		was := m.marks[n-1]
		fell := now.Written < was.Written || now.Flushed < was.Flushed
		if now == was || fell && !m.replica || now.Applied < was.Applied || now.Committed < was.Committed {
			m.t.Errorf("%s: marks went from %+v to %+v", m.name, was, now)
		}
	}
	bad := now.Committed != now.Written || now.Applied != m.lastI
	if m.replica {
		bad = now.Committed > now.Written || m.lastI != 0 && now.Applied != m.lastI
	}
	if bad || now.Flushed > now.Written {
		m.t.Errorf("%s: marks %+v with %d applied", m.name, now, m.lastI)
	}
	m.marks = append(m.marks, now)
	if m.onMoved != nil {
		m.onMoved(now)
	}
}

func (m *kv) now() Marks {
	if len(m.marks) == 0 {
		return Marks{}
	}
	return m.marks[len(m.marks)-1]
}

func (m *kv) Role(r Role, t Term, l Leader) {
	if m.replica && r == LeaderRole && m.terms[m.lastI] != t {
		m.t.Errorf("%s: leads in term %d before it applied an entry of it", m.name, t)
	}
	if m.group == nil { // a wrapper that does not pass Attach on
		m.role, m.term, m.leader = r, t, l
		return
	}
	if st := m.group.Status(); st.Role != r || st.Replication != nil && st.Replication.Leader != l {
		m.t.Errorf("%s: is told that it is %v under %+v, and the status says %v: %+v", m.name, r, l, st.Role, st.Replication)
	}
	m.role, m.term, m.leader = r, t, l
}

// propose proposes items and returns the tag. After an error the machine must not get an answer.
func (m *kv) propose(items ...Item) (uint64, error) {
	m.nextTag++
	tag := m.nextTag
	m.asked[tag] = true
	for _, it := range items {
		m.lines[tag] = append(m.lines[tag], string(it.Command))
	}
	err := m.group.Propose(&Batch{Tag: tag, Items: items, Written: m.written, Free: func() { m.free(tag, items) }})
	if err != nil {
		delete(m.asked, tag)
	}
	return tag, err
}

func (m *kv) must(items ...Item) uint64 {
	m.t.Helper()
	tag, err := m.propose(items...)
	if err != nil {
		m.t.Fatalf("%s: propose: %v", m.name, err)
	}
	return tag
}

// free overwrites the buffers, so that a later read of them is noticed.
func (m *kv) free(tag uint64, items []Item) {
	if _, ok := m.answers[tag]; !ok {
		m.t.Errorf("%s: tag %d freed without an answer", m.name, tag)
	}
	if m.freed[tag]++; m.freed[tag] > 1 {
		m.t.Errorf("%s: tag %d freed twice", m.name, tag)
	}
	for _, it := range items {
		for i := range it.Command {
			it.Command[i] = 0xee
		}
		for i := range it.Inline {
			it.Inline[i] = 0xee
		}
	}
}

// indeterminate returns the commands of proposals with that outcome, and then those that an owner is writing, in order.
func (m *kv) indeterminate() (lines []string) {
	for tag := range m.nextTag {
		if a, ok := m.answers[tag+1]; ok && a.outcome.Kind == Indeterminate {
			lines = append(lines, m.lines[tag+1]...)
		}
	}
	if o, ok := m.group.(*owner); ok && o.writing != nil {
		for _, q := range o.writing.proposals {
			lines = append(lines, m.lines[q.batch.Tag]...)
		}
	}
	return lines
}

// complete fails unless every proposal was answered and freed.
func (m *kv) complete() {
	m.t.Helper()
	for tag := range m.asked {
		if _, ok := m.answers[tag]; !ok {
			m.t.Errorf("%s: tag %d has no answer", m.name, tag)
		}
		if m.freed[tag] != 1 {
			m.t.Errorf("%s: tag %d freed %d times", m.name, tag, m.freed[tag])
		}
	}
}

// appended fails unless the proposal got an entry.
func (m *kv) appended(tag uint64) Index {
	m.t.Helper()
	a, ok := m.answers[tag]
	if !ok || a.outcome.Kind != 0 || a.term != m.term {
		m.t.Fatalf("%s: tag %d: %+v (answered %v)", m.name, tag, a, ok)
	}
	return a.index
}

// refused fails unless the proposal was refused for that reason.
func (m *kv) refused(tag uint64, why error) {
	m.t.Helper()
	a := m.answers[tag]
	if a.outcome.Kind != Refused || !errors.Is(a.outcome.Err, why) {
		m.t.Fatalf("%s: tag %d: %+v, want refused with %v", m.name, tag, a, why)
	}
}

func put(key, body string) Item {
	return Item{Command: []byte("p" + key), HasBody: true, Inline: []byte(body)}
}

func del(key string) Item   { return Item{Command: []byte("d" + key)} }
func note(text string) Item { return Item{Command: []byte("n" + text)} }

// read opens the body of a key and returns it whole.
func (m *kv) read(key string) string {
	m.t.Helper()
	h, ok := m.state[key]
	if !ok {
		m.t.Fatalf("%s: no key %s", m.name, key)
	}
	b, err := readBody(m.group, h.Body)
	if err != nil {
		m.t.Fatalf("%s: %s: %v", m.name, key, err)
	}
	return string(b)
}

func readBody(g Group, c segment.Commit) ([]byte, error) {
	r, err := g.OpenBody(c)
	if err != nil {
		return nil, err
	}
	var b sink
	_, err = r.WriteTo(&b)
	if err = errors.Join(err, r.Close()); err != nil {
		return nil, err
	}
	if int64(len(b)) != c.Length || r.Length() != c.Length || segment.DigestOf(b) != c.Digest {
		return nil, fmt.Errorf("body %v has %d bytes, want %d, or another digest", c.Ref, len(b), c.Length)
	}
	return b, nil
}

type sink []byte

func (s *sink) Write(p []byte) (int, error) {
	*s = append(*s, p...)
	return len(p), nil
}

func sortedKeys[V any](m map[string]V) []string {
	return slices.SortedFunc(maps.Keys(m), cmp.Compare[string])
}

// kvState is what a kv machine's snapshot holds.
type kvState struct {
	Index   Index
	LastRef BodyRef
	State   map[string]held
	Applied []string
	Losses  []loss `json:",omitempty"`
}

func (m *kv) Snapshot() BodySource {
	b, err := json.Marshal(kvState{m.lastI, m.lastRef, m.state, m.applied, m.losses})
	if err != nil {
		panic(err)
	}
	return holderOf(b, m.state)
}

// holderOf returns a snapshot that lists the bodies of a state, in maximal runs.
func holderOf(b []byte, state map[string]held) fixture.Snapshot {
	h := fixture.Snapshot{State: b}
	var refs []BodyRef
	for _, k := range sortedKeys(state) {
		if c := state[k].Body; c.Large {
			h.Large = append(h.Large, c)
		} else {
			refs = append(refs, c.Ref)
		}
	}
	slices.SortFunc(refs, func(a, b BodyRef) int {
		return cmp.Or(cmp.Compare(a.Term, b.Term), cmp.Compare(a.Seq, b.Seq))
	})
	for _, ref := range refs {
		if n := len(h.Runs); n > 0 && ref == fixture.Ref(h.Runs[n-1].First.Term, h.Runs[n-1].First.Seq+h.Runs[n-1].N) {
			h.Runs[n-1].N++
			continue
		}
		h.Runs = append(h.Runs, fixture.Run{First: ref, N: 1})
	}
	return h
}

func (m *kv) Restore(s Source) error {
	var b bytes.Buffer
	if _, err := s.WriteTo(&b); err != nil {
		return err
	}
	var st kvState
	if err := json.Unmarshal(b.Bytes(), &st); err != nil {
		return err
	}
	m.lastI, m.lastRef, m.state, m.applied = st.Index, st.LastRef, st.State, st.Applied
	m.losses = st.Losses
	for _, l := range m.losses { // the snapshot may replace the state of a learner that was ahead
		maps.DeleteFunc(m.terms, func(i Index, t Term) bool { return l.covers(wal.Mark{Term: t, Index: i}) })
	}
	m.upTo[m.lastI] = len(m.applied)
	return nil
}

func init() { testseed.FixRapid() }
