package control

// This file keeps a lasting error from making the control log grow.

// Bounds of the hold-down, in milliseconds: how long a resource that has relapsed must work before its status says so.
const (
	holdDownFirst = 1_000
	holdDownMax   = 120_000
)

// statusDamper filters the status that one node writes for one resource, from its first error on.
//
//   - Each reason of an error is written once, even if its text changes or another node overwrites it.
//   - The first recovery is written at once. Each relapse doubles the time that the next recovery must last.
type statusDamper struct {
	generation, epoch uint64
	written           map[string]bool // errors written since the last recovery, by errorKey
	holdDown          int64
	workingSince      int64 // start of a recovery that is not written yet; 0 if there is none
	recoveredAt       int64 // when the last recovery was let through; 0 after a relapse
}

// errorKey identifies an error status apart from its texts.
func errorKey(st *Status) string {
	key := string(st.Phase)
	for _, c := range st.Conditions {
		key += "/" + c.Reason
	}
	return key
}

// admitError says whether an error status is to be written.
func (d *statusDamper) admitError(st *Status, now int64) bool {
	switch {
	case d.recoveredAt == 0:
	case now-d.recoveredAt < holdDownMax:
		d.holdDown = min(max(2*d.holdDown, holdDownFirst), holdDownMax)
	default:
		d.holdDown = 0
	}
	d.workingSince, d.recoveredAt = 0, 0
	return !d.written[errorKey(st)]
}

// delayRecovery returns how long a status without an error has yet to wait; 0 lets it through.
func (d *statusDamper) delayRecovery(now int64) int64 {
	if len(d.written) == 0 {
		return 0
	}
	if d.workingSince == 0 || now < d.workingSince {
		d.workingSince = now
	}
	if left := d.workingSince + d.holdDown - now; left > 0 {
		return left
	}
	clear(d.written)
	d.workingSince, d.recoveredAt = 0, now
	return 0
}

// damp removes the status from an outcome if it must not be written yet. A new spec or placement resets the damper.
func (r *loop) damp(t *task, o object, out *outcome) {
	if out.status == nil || o.status == nil {
		return
	}
	d := r.dampers[t.uid]
	if d != nil && (d.generation != o.meta.Generation || d.epoch != o.status.Epoch) {
		d = nil
		delete(r.dampers, t.uid)
	}
	if t.failure.fresh {
		if d == nil {
			d = &statusDamper{generation: o.meta.Generation, epoch: o.status.Epoch, written: make(map[string]bool)}
			r.dampers[t.uid] = d
		}
		if !d.admitError(out.status, r.now) {
			out.status = nil
		}
		return
	}
	t.failure = failure{}
	if d == nil || out.status.Destroying != o.status.Destroying {
		return
	}
	if left := d.delayRecovery(r.now); left > 0 {
		out.status, out.wait = nil, earlier(out.wait, left)
	}
}

// wrote notes that a task's own status is in the log. One outcome is written once: if another node overwrites it, the
// runtime is asked again first.
func (r *loop) wrote(t *task, st *Status) {
	if d := r.dampers[t.uid]; d != nil && t.failure.fresh {
		d.written[errorKey(st)] = true
	}
	t.last.status = nil
}

// futile is a command whose entry changed nothing. The registry is deterministic, so the command is not proposed again
// until another entry has changed something.
type futile struct {
	command string // by futileKey
	changes uint64 // loop.changes at its entry
}

// futileKey identifies a command apart from the time at which it was made.
func futileKey(c Command) string {
	if c.Register != nil {
		timeless := *c.Register
		timeless.At = 0
		c.Register = &timeless
	}
	return string(c.Append(nil))
}

// Futile says whether a Register, or a Lost of the control group, would change nothing, and returns its result if so. A
// node that waits to join repeats these commands, and the leader answers them without an entry. A NotFound is never
// futile for a Lost, because the sender acts on it and this copy of the registry may be stale.
func (s *State) Futile(c Command) (Result, bool) {
	lost := c.Lost != nil && c.Lost.Kind == KindCluster
	if s.nodes.len() == 0 || c.Register == nil && !lost {
		return Result{}, false
	}
	members := &State{version: s.version, cluster: s.Cluster()} // all that these commands read
	for _, n := range s.Nodes() {
		members.put(n.object())
	}
	res := members.Apply(s.version+1, c)
	return res, !res.Changed && (!lost || res.Err == nil || res.Err.Reason != NotFound)
}
