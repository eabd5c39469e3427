package peer

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quic-go/quic-go"

	"weida/fuzz/testbed/virtual"
	"weida/raftstore"
)

// featureBulk is how an earlier release offers bulk connections. It asks only a peer that offers them.
const featureBulk features = 2

// sendBodies sends more than an earlier release does before it asks for a bulk connection, and checks the order.
func sendBodies(t *testing.T, from, to *node) {
	t.Helper()
	var sent []string
	for i := range 32 {
		sent = append(sent, fmt.Sprint(i, strings.Repeat(".", 64<<10)))
		from.links.Payload(to.o.Node, 0, []raftstore.Frame{frame(1, sent[i])})
		time.Sleep(time.Millisecond)
	}
	to.got.until(t, "all frames in order", func() bool { return slices.Equal(to.got.payload[1], sent) })
}

func TestLinkToAPeerWithBulkConnections(t *testing.T) {
	if ownFeatures&featureBulk != 0 {
		t.Error("the hello offers bulk connections")
	}
	for earlier := range 2 { // either node may be the one that dials
		virtual.Run(t, fmt.Sprint(earlier), func(t *testing.T) {
			r := newRig(t, 2, func(o *Options) {
				if o.Node == raftstore.NodeID(earlier+1) {
					o.hooks.adds = featureBulk
				}
			})
			r.meet()
			a, b := r.nodes[earlier], r.nodes[1-earlier]
			p := a.links.pairTo(b.o.Node, 0)
			request, err := p.conn[kindPayload].OpenStreamSync(ctxOf(t))
			if err != nil {
				t.Fatal(err)
			}
			if _, err := request.Write([]byte{0xff, 0xfe}); err != nil {
				t.Fatal(err)
			}
			_, err = request.Read(make([]byte, 2))
			if reset, ok := errors.AsType[*quic.StreamError](err); !ok || !reset.Remote {
				t.Errorf("the request ended with %v", err)
			}
			sendBodies(t, a, b)
			sendBodies(t, b, a)
			if p.ctx.Err() != nil || len(a.got.lines)+len(b.got.lines) > 0 {
				t.Errorf("the link was lost: %q, %q", a.got.lines, b.got.lines)
			}
		})
	}
}
