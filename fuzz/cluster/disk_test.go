//go:build system

package cluster

import "weida/workload/checker"

// disk is the dump of one stopped node.
type disk struct {
	node   string
	at     checker.DumpAt
	groups map[uint64][]checker.Event
}

// read dumps the disks of all nodes, which must not be running.
func (r *rig) read(at checker.DumpAt) []disk {
	r.t.Helper()
	all, err := r.tryRead(at)
	r.must(err)
	return all
}

// tryRead is read for disks whose recovery may fail.
func (r *rig) tryRead(at checker.DumpAt) (all []disk, _ error) {
	r.t.Helper()
	for _, x := range r.nodes {
		if x.Alive() {
			r.t.Fatalf("bug: cluster: %s still runs", x.Name)
		}
		d, group := disk{x.Name, at, make(map[uint64][]checker.Event)}, uint64(0)
		err := checker.DumpDisk(x.Dir, checker.DiskOptions{Node: x.Name, At: at}, func(e checker.Event) {
			if start, ok := e.(*checker.Dump); ok {
				group = start.Group
			}
			d.groups[group] = append(d.groups[group], e)
		})
		if err != nil {
			return nil, err
		}
		all = append(all, d)
	}
	return all, nil
}

// offsets returns the offsets of a group's messages that are in the snapshot, or in the log with their body.
func (d disk) offsets(group uint64) map[uint64]bool {
	all := make(map[uint64]bool)
	for _, e := range d.groups[group] {
		switch e := e.(type) {
		case *checker.Dump:
			for _, r := range e.Held {
				for i := range r.Count {
					all[r.Offset+i] = true
				}
			}
		case *checker.Entry:
			for _, s := range e.Adds {
				all[s.Offset] = true
			}
			for _, offset := range e.Missing {
				delete(all, offset)
			}
		}
	}
	return all
}

// checkDisks fails the test unless the disks of the stopped nodes hold what the evidence of each message says.
func (r *rig) checkDisks(l *recorder) {
	r.t.Helper()
	for _, why := range l.underReplicated(r.read(checker.AtStop)) {
		r.t.Error(why)
	}
	r.t.Logf("queue %s: %d messages counted on %d disks", l.queue, l.tally().confirmed, len(r.nodes))
}

// underReplicated records the dumps and describes the messages that are on fewer disks than their evidence says.
func (l *recorder) underReplicated(disks []disk) (list []string) {
	for _, d := range disks {
		events := d.groups[l.uid]
		if events == nil { // the disk must count as holding nothing
			events = []checker.Event{
				&checker.Dump{Node: d.node, Group: l.uid, At: d.at}, &checker.DumpEnd{Node: d.node, Group: l.uid},
			}
		}
		for _, e := range events {
			l.Note(e)
		}
	}
	l.WithChecker(func(c *checker.Checker) {
		c.CheckDisks()
		for _, v := range c.Violations() {
			if v.Rule == checker.Held {
				list = append(list, v.Error())
			}
		}
	})
	return list
}
