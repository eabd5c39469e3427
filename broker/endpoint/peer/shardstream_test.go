package peer

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"weida/broker/endpoint"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
	"weida/raftstore"
)

// A node sends on shard streams only if the receiver's hello allows them. Frames and refusals arrive either way.
func TestShardStreamsAreNegotiated(t *testing.T) {
	for _, lacks := range [][2]features{{0, 0}, {ownFeatures, 0}, {0, ownFeatures}} {
		virtual.Run(t, fmt.Sprint(lacks), func(t *testing.T) {
			var shardStreams, ownStreams [2]atomic.Int32
			r := newRig(t, 2, func(o *Options) {
				i := o.Node - 1
				o.hooks.lacks = lacks[i]
				o.hooks.shardStream = func(int) { shardStreams[i].Add(1) }
				o.hooks.exchange = func(int) { ownStreams[i].Add(1) }
			})
			r.meet()
			const shards = 2*shardStreamsMax + 1
			for i, to := range r.nodes {
				from := r.nodes[1-i]
				to.got.note(func() {
					to.got.refuse = func(f raftstore.Frame) raftstore.RefusalKind {
						if f.Group > shards {
							return raftstore.RetiredGroup
						}
						return 0
					}
				})
				var want []raftstore.Refusal
				for shard := range shards {
					retired := frame(shards+1+shard, "z")
					from.links.Raft(to.o.Node, shard, []raftstore.Frame{frame(1+shard, "x"), retired})
					want = append(want, raftstore.Refusal{Group: retired.Group, Why: raftstore.RetiredGroup})
					from.got.until(t, "a refusal", func() bool { return slices.Equal(from.got.refused, want) })
				}
				to.got.until(t, "all frames", func() bool { return to.got.count == shards })
				got, expected := [2]int32{shardStreams[i].Load(), ownStreams[i].Load()}, [2]int32{shardStreamsMax, 0}
				if lacks[i] != 0 {
					expected = [2]int32{0, shards}
				}
				if got != expected {
					t.Errorf("node %d read %v shard streams and other streams, not %v", to.o.Node, got, expected)
				}
			}
		})
	}
}

// While one shard stream is not read, heartbeats and other shards' frames arrive. Once the stream's window is full, the
// shard's frames take streams of their own. Nothing is lost or reordered when reading resumes.
func TestStalledShardStreamStallsNothingElse(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		held, release := holding()
		defer release()
		stalled := make(chan struct{})
		r := newRig(t, 2, func(o *Options) {
			o.GapWait = testTimeout
			o.hooks.shardStream = func(nth int) {
				if nth == 0 {
					close(stalled)
					<-held
				}
			}
		})
		a, b := r.nodes[0], r.nodes[1]
		r.meet()
		want := []string{"first"}
		a.links.Raft(2, 0, []raftstore.Frame{frame(1, want[0])})
		<-stalled
		for i := range 20 {
			want = append(want, fmt.Sprint(i, strings.Repeat(" ", endpoint.PeerStreamWindow/10)))
			a.links.Raft(2, 0, []raftstore.Frame{frame(1, want[i+1])})
			a.links.Raft(2, 1, []raftstore.Frame{frame(2, "x")})
			a.links.Beat(2, []byte("tick"))
			b.got.until(t, "the other shard and the heartbeat", func() bool {
				return len(b.got.frames[2]) == i+1 && len(b.got.beats) == i+1
			})
		}
		a.links.Raft(2, 0, []raftstore.Frame{frame(3, want[1])})
		b.got.until(t, "another group of the shard", func() bool { return len(b.got.frames[3]) == 1 })
		b.got.until(t, "nothing of group 1", func() bool { return len(b.got.frames[1]) == 0 })
		release()
		b.got.until(t, "the stalled group", func() bool { return slices.Equal(b.got.frames[1], want) })
		if sent, read := a.stats(b), b.stats(a); sent.Drops != (Drops{}) || read.Drops != (Drops{}) || read.Gaps > 0 {
			t.Errorf("the sender counts %+v, the receiver %+v", sent, read)
		}
	})
}

// Heartbeats arrive while all shard streams and all exchanges in flight are full and unread.
func TestHeartbeatsComeBesideFullShardStreams(t *testing.T) {
	tier.Volume(t)
	virtual.Test(t, func(t *testing.T) {
		held, release := holding()
		defer release()
		r := newRig(t, 2, func(o *Options) {
			o.PendingBytes = 256 << 20
			o.hooks.shardStream = func(int) { <-held }
			o.hooks.exchange = func(int) { <-held }
		})
		a, b := r.nodes[0], r.nodes[1]
		r.meet()
		big := string(make([]byte, endpoint.PeerStreamWindow-1-exchangeHead-frameHead))
		for shard := range 45 {
			a.links.Raft(2, shard, []raftstore.Frame{frame(1+shard, big)})
		}
		eventually(t, "saturation", func() bool { return a.stats(b).RaftWire > endpoint.PeerWindow/2 })
		tick := make([]byte, BeatMax)
		for i := range endpoint.PeerWindow / BeatMax { // more than is left of the window, so it must be renewed
			a.links.Beat(2, tick)
			b.got.until(t, "a heartbeat", func() bool { return len(b.got.beats) == i+1 })
		}
		if s := a.stats(b); s.Sent.Exchanges != shardStreamsMax {
			t.Errorf("%d exchanges went on shard streams", s.Sent.Exchanges)
		}
	})
}

// Frames around the size that a shard stream can take arrive in order, and the stream is used again after them.
func TestFramesBeyondAShardStream(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		var ownStreams atomic.Int32
		r := newRig(t, 2, func(o *Options) {
			o.GapWait = testTimeout
			o.hooks.exchange = func(int) { ownStreams.Add(1) }
		})
		a, b := r.nodes[0], r.nodes[1]
		r.meet()
		const fits = endpoint.PeerStreamWindow - 1 - exchangeHead - frameHead
		var want []string
		for _, size := range []int{fits + 1, 0, fits, 1, RaftFrameMax, 2} {
			want = append(want, strings.Repeat("x", size))
			a.links.Raft(2, 0, []raftstore.Frame{frame(1, want[len(want)-1])})
		}
		b.got.until(t, "all frames", func() bool { return slices.Equal(b.got.frames[1], want) })
		eventually(t, "the responses", func() bool { return a.stats(b).Flying == 0 })
		before := ownStreams.Load()
		a.links.Raft(2, 0, []raftstore.Frame{frame(2, "x")})
		b.got.until(t, "a small frame", func() bool { return len(b.got.frames[2]) == 1 })
		if after := ownStreams.Load(); before == 0 || after != before {
			t.Errorf("%d streams of their own for the large frames, %d for the small one", before, after-before)
		}
	})
}

// A peer that breaks the rules of the Raft connection's unidirectional streams loses its link.
func TestMalformedShardStreams(t *testing.T) {
	tooLarge := be.AppendUint32(be.AppendUint32([]byte{uniShard}, 1), endpoint.PeerStreamWindow+1)
	for name, streams := range map[string][][]byte{
		"unknown kind":     {{uniRefusals + 1}},
		"no frames":        {{uniShard, 0, 0, 0, 0, 0, 0, 0, 0}},
		"too large":        {tooLarge},
		"too many":         slices.Repeat([][]byte{{uniShard}}, shardStreamsMax+1),
		"refusal's reason": {{uniRefusals, 0, 0, 0, 0, 0, 0, 0, 1, 9}},
	} {
		virtual.Run(t, name, func(t *testing.T) {
			r := newRig(t, 2, nil)
			r.meet()
			conn := r.nodes[0].links.pairTo(2, 0).conn[kindRaft]
			for _, content := range streams {
				s, err := conn.OpenUniStream()
				if err == nil {
					_, err = s.Write(content)
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			_ = r.nodes[1].got.refusal(t, Malformed) // it has checked the reason
			r.nodes[0].got.await(t, "down 2")
		})
	}
}
