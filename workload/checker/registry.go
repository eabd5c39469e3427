package checker

import (
	"fmt"
	"maps"
	"slices"

	"weida/broker/wire"
)

// registry checks rule Registry for one queue name. One client at a time changes and reads the name.
type registry struct {
	*findings
	name     string
	last     *Resource // as last shown, even if it is gone
	lastMark mark
	exists   bool
	highest  uint64           // highest version shown
	open     map[*Change]bool // changes that may have taken effect; true once the node has restarted since
}

func (e *Change) spec() Spec { return Spec{e.Durability, e.Limits} }

func (r *registry) wrong(format string, args ...any) {
	r.violate(Registry, []mark{r.lastMark}, "queue %s: %s", r.name, fmt.Sprintf(format, args...))
}

// requested reports whether a change of one of these kinds is open.
func (r *registry) requested(kinds ...Do) bool {
	for c := range r.open {
		if slices.Contains(kinds, c.Do) {
			return true
		}
	}
	return false
}

func (r *registry) close(kind Do) {
	maps.DeleteFunc(r.open, func(c *Change, _ bool) bool { return c.Do == kind })
}

// deleting reports whether the deletion of the last resource is or may be committed.
func (r *registry) deleting() bool { return r.last != nil && r.last.Deleting || r.requested(Delete) }

// mustExist reports whether the resource exists and nothing may have deleted it.
func (r *registry) mustExist() bool { return r.exists && !r.deleting() }

// requestedSpecs returns the specs of the open changes.
func (r *registry) requestedSpecs() (list []Spec) {
	for c := range r.open {
		if c.Do != Delete {
			list = append(list, c.spec())
		}
	}
	return list
}

// restarted records a restart: an open change has taken effect by now or never will.
func (r *registry) restarted() {
	for c := range r.open {
		r.open[c] = true
	}
}

// changed checks the result of a change.
func (r *registry) changed(c *Change, e *Changed) {
	r.checked(Registry)
	switch e.Fate {
	case Unknown:
	case Refused:
		delete(r.open, c) // it cannot explain any difference
		if e.Resource != nil {
			r.observe(e.Resource)
		}
		r.checkRefusal(c, e)
	case Done:
		if c.Expected != nil && r.exists && *c.Expected < r.highest {
			r.wrong("%s succeeded with the stale version %d; version %d had been shown", c.Do, *c.Expected, r.highest)
		}
		switch {
		case e.Resource == nil:
			r.wrong("%s succeeded without returning a resource", c.Do)
			return
		case c.Do == Create && r.mustExist():
			r.wrong("create succeeded although the queue exists")
		case c.Do == Delete && !e.Resource.Deleting:
			r.wrong("delete succeeded, but the queue is not being deleted")
		case c.Do != Delete && e.Resource.Spec != c.spec():
			r.wrong("%+v was applied, but the spec is %+v", c.spec(), e.Resource.Spec)
		}
		r.observe(e.Resource)
		delete(r.open, c)
	}
}

func (r *registry) checkRefusal(c *Change, e *Changed) {
	justified := false
	switch e.Code {
	case wire.Conflict:
		justified = c.Expected != nil && (e.Resource == nil || e.Resource.Version != *c.Expected)
	case wire.AlreadyExists:
		justified = c.Do == Create && r.exists
	case wire.NoSuchResource, wire.BeingDeleted:
		justified = !r.mustExist()
	default:
	}
	if !justified {
		r.wrong("%s was refused with %v, which has no cause in this history", c.Do, e.Code)
	}
}

// lookup checks the result of a read, and drops the changes that it decides.
func (r *registry) lookup(now *Resource) {
	if r.checked(Registry); now != nil {
		r.observe(now)
	} else {
		if r.mustExist() {
			r.wrong("it is gone although its deletion was not requested")
		}
		r.exists = false
		r.close(Delete)
	}
	maps.DeleteFunc(r.open, func(_ *Change, restarted bool) bool { return restarted })
}

// observe compares a resource with the one shown before.
func (r *registry) observe(now *Resource) {
	var why string
	if r.last != nil && r.last.UID == now.UID {
		why = r.updated(r.last, now)
	} else {
		why = r.appeared(now)
		if r.close(Delete); now.Generation == 1 {
			r.close(Create)
		}
	}
	if why != "" {
		r.wrong("%s; it was %+v and is %+v", why, r.last, now)
	}
	r.last, r.lastMark, r.exists, r.highest = now, r.here(), true, max(r.highest, now.Version)
}

// appeared says what is wrong with a new resource, or returns "".
func (r *registry) appeared(now *Resource) string {
	switch {
	case !slices.Contains(r.requestedSpecs(), now.Spec):
		return "it was not created with this spec"
	case r.mustExist():
		return "it replaces a queue whose deletion was not requested"
	case now.UID <= r.highest || now.Version < now.UID:
		return "its uid is not above every earlier version"
	}
	return ""
}

// updated says what is wrong with a new state of a known resource, or returns "".
func (r *registry) updated(old, now *Resource) string {
	switch {
	case !r.exists:
		return "it is back after it was gone"
	case now.Version < old.Version || now.Generation < old.Generation || now.Observed < old.Observed:
		return "its version, generation or observed generation fell"
	case now.Observed > now.Generation:
		return "its observed generation is above its generation"
	case old.Deleting && !now.Deleting || old.Destroying && !now.Destroying:
		return "its deletion was undone"
	case old.Deleting && now.DrainUntil > old.DrainUntil:
		return "its drain deadline was extended"
	case now.Deleting && !old.Deleting && !r.requested(Delete):
		return "its deletion was not requested"
	case now.Generation == old.Generation && now.Spec != old.Spec:
		return "its spec changed without a new generation"
	case now.Generation > old.Generation+uint64(len(r.open)):
		return "its generation rose by more than the number of changes"
	case now.Generation > old.Generation && !slices.Contains(r.requestedSpecs(), now.Spec):
		return "its new spec was not requested"
	case now.Version == old.Version && *now != *old:
		return "it changed without a new version"
	}
	return ""
}
