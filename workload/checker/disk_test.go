//go:build full

package checker

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
	"weida/segment"
)

// cluster is three real nodes in this process, with a history of what is done to their queue.
type cluster struct {
	*inprocess.Cluster
	c     *client.Client
	lines []Line
	ref   uint64
	q     Queue
}

func newCluster(t *testing.T) *cluster {
	x := &cluster{Cluster: inprocess.Start(t, 3)}
	x.MakeQueue("q", control.QueueSpec{Replicas: 3})
	x.q = Queue{"q", x.Queue("q").Metadata.UID}
	x.c = x.Client()
	return x
}

func (x *cluster) note(e Event) { x.lines = append(x.lines, Line{T: Now(), Client: "c", Event: e}) }

// publish sends bodies, small ones and some in files of their own.
func (x *cluster) publish(n int) {
	for _, id := range []string{"p", ""} {
		want := wire.Replicated(3, wire.Flushed)
		p := x.Producer(x.c, "q", client.ProducerOptions{ID: id, Want: want})
		for i := range n {
			body := bytes.Repeat(fmt.Appendf(nil, "%s %d ", id, i), 1+i%3)
			if i%10 == 9 {
				body = bytes.Repeat(body, segment.InlineMax/len(body)+1)
			}
			m := Message{Producer: id, Length: int64(len(body)), Digest: DigestOf(body)}
			if id != "" {
				m.Seq = p.Next()
			}
			x.ref++
			x.note(&Publish{Ref: x.ref, Queue: x.q, Message: m, Stream: "s" + id, Want: Of(want)})
			r, err := p.Publish(x.Ctx, client.Message{Body: bytes.NewReader(body), Length: int64(len(body))})
			if err != nil || r.Outcome != client.OK {
				x.T.Fatalf("%+v, %v", r, err)
			}
			x.note(&Answer{
				Ref: x.ref, Outcome: r.Outcome, Evidence: Of(r.Evidence), Committed: r.Committed, Offset: r.Offset,
				Term: r.Term,
			})
		}
	}
}

// What three stopped nodes hold is read from their directories: every message is where it was confirmed, on as many
// disks as its evidence says; the directories are not changed by it.
func TestDumpDisk(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		x := newCluster(t)
		x.publish(40)
		x.c.Close()
		x.StopAll()
		before := x.tree()
		for _, at := range []DumpAt{AtStop, AtPowerCut} {
			lines := slices.Clone(x.lines)
			for i, config := range x.Configs {
				o := DiskOptions{Node: fmt.Sprint("n", i+1), At: at, Scratch: t.TempDir()}
				err := DumpDisk(config.Dir, o, func(e Event) { x.note(e) })
				x.Check(err)
			}
			r := checkLines(x.lines, 0)
			if !r.OK() || r.Counted.Dumps != 3 || r.Rules[Held].Judged < 160 || r.Rules[Agreement].Judged < 240 {
				t.Fatalf("%s\n%v", r.Table(), r.Safety)
			}
			// One replica too many, and it is seen.
			for i := range x.lines {
				if a, ok := x.lines[i].Event.(*Answer); ok {
					c := *a
					c.Evidence = Of(wire.Replicated(4, wire.Flushed))
					x.lines[i].Event = &c
				}
			}
			if r := checkLines(x.lines, 0); r.Rules[Held].Broken != 80 {
				t.Errorf("%d messages are on fewer disks than was said, and %d are seen", 80, r.Rules[Held].Broken)
			}
			x.lines = lines
		}
		if after := x.tree(); after != before {
			t.Errorf("the directories were changed: %s, and then %s", before, after)
		}
	})
}

// tree is the names and sizes of all files.
func (x *cluster) tree() string {
	var b bytes.Buffer
	for _, config := range x.Configs {
		list, err := filepath.Glob(filepath.Join(config.Dir, "*", "*", "*"))
		x.Check(err)
		for _, name := range list {
			text, err := os.ReadFile(name)
			x.Check(err)
			fmt.Fprintf(&b, "%s %v\n", filepath.Base(name), DigestOf(text))
		}
	}
	return b.String()
}
