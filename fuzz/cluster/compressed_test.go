//go:build system

package cluster

import (
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/workload/checker"
	"weida/workload/checker/load"
)

// compressed returns the forms of a group's compressed bodies on the disks.
func compressed(disks []disk, group uint64) (forms checker.BodyForms) {
	for _, d := range disks {
		for _, e := range d.groups[group] {
			if end, ok := e.(*checker.DumpEnd); ok {
				forms.Add(end.Compressed...)
			}
		}
	}
	return forms
}

// checkCompression leaves a job of each size class in each compressed queue, because the disks may have dropped all
// earlier ones. It then kills the nodes, and checks that their disks hold those jobs compressed. No worker may run.
func (m *maintenance) checkCompression() {
	m.t.Helper()
	c, codecs := m.client(), make(map[uint64]control.Compression)
	for _, q := range m.queues {
		if q.spec.Compression == "" {
			continue
		}
		p, err := c.Producer(m.ctx, q.name, client.ProducerOptions{ID: "sample", Want: wire.Stored(wire.Flushed)})
		m.must(err)
		for n := range load.Samples {
			res, err := p.Publish(m.ctx, job{Filler: load.CompressibleLength(n)}.message())
			if err != nil || res.Outcome != client.OK {
				m.t.Fatalf("%s: %+v, %v", q.name, res, err)
			}
		}
		m.must(p.Close(m.ctx))
		codecs[m.record(q.name).uid] = q.spec.Compression
	}
	m.kill(m.nodes...)
	disks := m.read(checker.AtKill)
	for uid, codec := range codecs {
		forms := compressed(disks, uid)
		if err := forms.Check(codec); err != nil {
			m.t.Errorf("queue with uid %d: %v", uid, err)
		}
	}
}
