//go:build full

package admin_test

import (
	"cmp"
	"fmt"
	"strings"
	"sync"
	"testing"

	"weida/broker/access"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/endpoint/channel"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

// frameCase is a frame type, as the first frame of a stream.
type frameCase struct {
	frame func(queue string) wire.Frame
	needs access.Action // the permission; empty if the frame names no queue
	ends  wire.Code     // without needs: how a stream of any known key ends; OK if it is served
}

// refusedWith reports whether a code is a correct refusal of the frame. FORWARDED is malformed after SINGLE.
func (c frameCase) refusedWith(code wire.Code) bool {
	return code == cmp.Or(c.ends, wire.NotAllowed) || c.ends == wire.NotAllowed && code == wire.Malformed
}

// cannotStart is the case of a frame that only a node sends, or that follows a first frame.
func cannotStart(f wire.Frame) frameCase {
	return frameCase{frame: func(string) wire.Frame { return f }, ends: wire.Malformed}
}

// roleAdmin is the permission that only the role admin has.
const roleAdmin access.Action = "role"

// onExchange is the permission to publish on an exchange.
const onExchange access.Action = "exchange"

var frameCases = map[wire.Type]frameCase{
	wire.TypeOpenProducer: {needs: access.Publish, frame: func(q string) wire.Frame {
		return &wire.OpenProducer{Queue: q, Producer: "p", Want: rig.Flushed}
	}},
	wire.TypeOpenInstance: {needs: access.Publish, frame: func(q string) wire.Frame {
		return &wire.OpenProducer{Queue: q, Producer: "p", Want: rig.Flushed, Instance: 7}
	}},
	wire.TypeOpenExchange: {needs: onExchange, frame: func(q string) wire.Frame {
		return &wire.OpenExchange{Exchange: q}
	}},
	wire.TypeRetire: {needs: access.Publish, frame: func(q string) wire.Frame {
		return &wire.Retire{Queue: q, Producer: "kept"}
	}},
	wire.TypeOpenConsumer: {needs: access.Consume, frame: func(q string) wire.Frame {
		return &wire.OpenConsumer{Queue: q, Subscription: "s", Credit: 5}
	}},
	wire.TypeOpenPeek: {needs: access.Consume, frame: func(q string) wire.Frame {
		return &wire.OpenPeek{Queue: q, Count: 5}
	}},
	wire.TypeUnsubscribe: {needs: access.Consume, frame: func(q string) wire.Frame {
		return &wire.Unsubscribe{Queue: q, Subscription: "kept"}
	}},
	wire.TypePurge:      {needs: access.Admin, frame: func(q string) wire.Frame { return &wire.Purge{Queue: q} }},
	wire.TypeOpenReader: {needs: access.Consume, frame: func(q string) wire.Frame { return &wire.OpenReader{Queue: q} }},
	wire.TypeAskHistory: {needs: access.Consume, frame: func(q string) wire.Frame { return &wire.AskHistory{Queue: q} }},
	wire.TypeAskQueue:   {needs: access.Publish, frame: func(q string) wire.Frame { return &wire.AskQueue{Queue: q} }},
	wire.TypeCutHistory: {needs: access.Admin, frame: func(q string) wire.Frame { return &wire.CutHistory{Queue: q} }},
	wire.TypeChangeReader: {needs: access.Consume, frame: func(q string) wire.Frame {
		return &wire.ChangeReader{Queue: q, Name: "audit"}
	}},
	wire.TypeOpenInventory: {needs: roleAdmin, frame: func(q string) wire.Frame {
		return &wire.OpenInventory{Queue: q, Group: 9}
	}},
	wire.TypeOpenCopies: {needs: roleAdmin, frame: func(q string) wire.Frame {
		return &wire.OpenCopies{Queue: q, Group: 9}
	}},
	wire.TypeOpenExport: {needs: roleAdmin, frame: func(q string) wire.Frame {
		return &wire.OpenExport{Queue: q, Group: 9, End: 5}
	}},
	wire.TypeOpenBound: {needs: access.Publish, frame: func(q string) wire.Frame {
		return &wire.OpenProducer{Queue: q, Want: rig.Flushed, Group: 9}
	}},
	wire.TypeOpenCompressing: {needs: access.Publish, frame: func(q string) wire.Frame {
		return &wire.OpenProducer{Queue: q, Want: rig.Flushed, Compresses: true}
	}},
	wire.TypeOpenNotified: {needs: access.Consume, frame: func(q string) wire.Frame {
		return &wire.OpenConsumer{Queue: q, Credit: 5, Notices: true}
	}},
	wire.TypeOpenPeekAll: {needs: access.Consume, frame: func(q string) wire.Frame {
		return &wire.OpenPeekAll{Queue: q, Count: 5}
	}},
	wire.TypeOpenReceive: {needs: access.Consume, frame: func(q string) wire.Frame {
		return &wire.OpenReceive{Queue: q, Count: 5}
	}},
	wire.TypeOpenPaced: {needs: access.Consume, frame: func(q string) wire.Frame {
		return &wire.OpenConsumer{Queue: q, Credit: 5, Notices: true, Withdraws: true, Token: 8, Window: 1 << 20}
	}},
	wire.TypeOpenResumable: {needs: access.Consume, frame: func(q string) wire.Frame {
		return &wire.OpenConsumer{Queue: q, Credit: 5, Notices: true, Withdraws: true, Token: 7}
	}},
	wire.TypeOpenMarkedPoll: {needs: access.Consume, frame: func(q string) wire.Frame {
		return &wire.OpenReceive{Queue: q, Count: 5, Token: 7, Marks: true}
	}},
	wire.TypeOpenPoll: {needs: access.Consume, frame: func(q string) wire.Frame {
		return &wire.OpenReceive{Queue: q, Count: 5, Token: 7}
	}},
	wire.TypeWithdrawPoll: {needs: access.Consume, frame: func(q string) wire.Frame {
		return &wire.WithdrawPoll{Queue: q, Token: 7}
	}},
	wire.TypeOpenLeases: {needs: access.Consume, frame: func(q string) wire.Frame {
		return &wire.OpenLeases{Queue: q, Group: 9}
	}},
	wire.TypeOpenBackup: {needs: roleAdmin, frame: func(q string) wire.Frame {
		return &wire.OpenBackup{Queue: q, Group: 9, End: 5}
	}},
	wire.TypeOpenExportAll: {needs: roleAdmin, frame: func(q string) wire.Frame {
		return &wire.OpenExportAll{Queue: q, Group: 9, End: 5}
	}},

	wire.TypeAskVersion:   {frame: func(string) wire.Frame { return &wire.AskVersion{} }},
	wire.TypeForwarded:    {ends: wire.NotAllowed, frame: func(string) wire.Frame { return &wire.Forwarded{} }},
	wire.TypeOpenMembers:  {frame: func(string) wire.Frame { return &wire.OpenMembers{} }},
	wire.TypeWatchNode:    {frame: func(string) wire.Frame { return &wire.WatchNode{} }},
	wire.TypeOpenChannels: {frame: func(string) wire.Frame { return &wire.OpenChannels{} }},
	wire.TypeSingle:       cannotStart(&wire.Single{}), // alone; every frame is also sent after it

	wire.TypePublishRestored: cannotStart(&wire.Publish{Seq: 1, Low: 1, Restored: &wire.Restored{}}),
	wire.TypeBackupInfo:      cannotStart(&wire.MessageInfo{Backup: &wire.BackupInfo{}}),

	wire.TypeRouted: cannotStart(&wire.Routed{}),

	wire.TypeSettleFailed:   cannotStart(&wire.Settle{Verb: wire.Reject, Error: "e"}),
	wire.TypeMessageDetails: cannotStart(&wire.MessageDetails{}),
	wire.TypeOpenPeekDetails: {needs: access.Consume, frame: func(q string) wire.Frame {
		return &wire.OpenPeekDetails{Queue: q, Count: 1}
	}},
	wire.TypeForwardedFrom: {ends: wire.NotAllowed, frame: func(string) wire.Frame { return &wire.Forwarded{From: "h"} }},

	wire.TypeCompression:       cannotStart(&wire.Compression{}),
	wire.TypePublishCompressed: cannotStart(&wire.Publish{Seq: 1, Low: 1, Codec: wire.S2, OriginalLength: 1}),
	wire.TypePublishKeyed:      cannotStart(&wire.Publish{Seq: 1, Low: 1, Key: "k"}),
	wire.TypePublishGrouped:    cannotStart(&wire.Publish{Seq: 1, Low: 1, Grouped: true}),
	wire.TypePublishInOrder:    cannotStart(&wire.Publish{Seq: 1, Low: 1, InOrder: true}),
	wire.TypeCopies:            cannotStart(&wire.Copies{}),
	wire.TypeOfPoll:            cannotStart(&wire.OfPoll{Token: 1}),
	wire.TypeRepeat:            cannotStart(&wire.Repeat{Seq: 1}),
	wire.TypeDeliverCompressed: cannotStart(&wire.Deliver{Codec: wire.S2, OriginalLength: 1}),

	wire.TypePublish:       cannotStart(&wire.Publish{Seq: 1, Low: 1, Body: []byte("x")}),
	wire.TypePublishWithin: cannotStart(&wire.Publish{Seq: 1, Low: 1, Within: 1, Body: []byte("x")}),
	wire.TypeCredit:        cannotStart(&wire.Credit{Limit: 5}),
	wire.TypeSettle:        cannotStart(&wire.Settle{Attempt: 1, Verb: wire.Accept}),
	wire.TypeBodyHead:      cannotStart(&wire.BodyHead{Length: 1}),
	wire.TypeOpened:        cannotStart(&wire.Opened{}),
	wire.TypeEvidence:      cannotStart(&wire.EvidenceFrame{}),
	wire.TypeRefused:       cannotStart(&wire.Refused{}),
	wire.TypeBelow:         cannotStart(&wire.Below{}),
	wire.TypeIndeterminate: cannotStart(&wire.Indeterminate{}),
	wire.TypeDeliver:       cannotStart(&wire.Deliver{}),
	wire.TypeSettled:       cannotStart(&wire.Settled{}),
	wire.TypeError:         cannotStart(&wire.ErrorFrame{}),
	wire.TypePeekEnd:       cannotStart(&wire.PeekEnd{}),
	wire.TypePurged:        cannotStart(&wire.Purged{}),
	wire.TypeDone:          cannotStart(&wire.Done{}),
	wire.TypeRedirect:      cannotStart(&wire.Redirect{}),
	wire.TypeMember:        cannotStart(&wire.Member{}),
	wire.TypeOffsets:       cannotStart(&wire.Offsets{}),
	wire.TypeInventory:     cannotStart(&wire.Inventory{}),
	wire.TypeExportData:    cannotStart(&wire.ExportData{}),
	wire.TypeMembersEnd:    cannotStart(&wire.MembersEnd{}),
	wire.TypeChannelLimit:  cannotStart(&wire.ChannelLimit{}),
	wire.TypeChannelOpen:   cannotStart(&wire.ChannelOpen{}),
	wire.TypeChannelData:   cannotStart(&wire.ChannelData{}),
	wire.TypeChannelWindow: cannotStart(&wire.ChannelWindow{}),
	wire.TypeChannelEnd:    cannotStart(&wire.ChannelEnd{}),
	wire.TypeChannelReset:  cannotStart(&wire.ChannelReset{}),
	wire.TypeChannelStop:   cannotStart(&wire.ChannelStop{}),
	wire.TypePublishTimed:  cannotStart(&wire.Publish{Seq: 1, Low: 1, Delay: 1}),
	wire.TypeSettleAfter:   cannotStart(&wire.Settle{Attempt: 1, Verb: wire.Release, Delay: 1}),
	wire.TypeExtend:        cannotStart(&wire.Extend{}),
	wire.TypeExtended:      cannotStart(&wire.Extended{}),
	wire.TypeMessageInfo:   cannotStart(&wire.MessageInfo{}),
	wire.TypeVersion:       cannotStart(&wire.Version{}),
	wire.TypePolicy:        cannotStart(&wire.Policy{}),
	wire.TypeTimedOut:      cannotStart(&wire.TimedOut{}),
	wire.TypeLeased:        cannotStart(&wire.Leased{}),

	wire.TypeSubscribed:      cannotStart(&wire.Subscribed{}),
	wire.TypeWithdraw:        cannotStart(&wire.Settle{Attempt: 1, Verb: wire.Withdraw}),
	wire.TypeWithdrawCredit:  cannotStart(&wire.WithdrawCredit{}),
	wire.TypeCreditWithdrawn: cannotStart(&wire.CreditWithdrawn{}),
	wire.TypeWithdrawSeen:    cannotStart(&wire.Settle{Attempt: 1, Verb: wire.Withdraw, Seen: true}),
	wire.TypeRedelivery:      cannotStart(&wire.Redelivery{}),
	wire.TypeDrain:           cannotStart(&wire.Drain{}),
	wire.TypeFetch:           cannotStart(&wire.Fetch{}),
	wire.TypeSync:            cannotStart(&wire.Sync{}),
	wire.TypeCancel:          cannotStart(&wire.Cancel{}),
	wire.TypeFinish:          cannotStart(&wire.Finish{}),
	wire.TypeResend:          cannotStart(&wire.Resend{}),
	wire.TypeDrained:         cannotStart(&wire.Drained{}),
	wire.TypeReading:         cannotStart(&wire.Reading{}),
	wire.TypeRecord:          cannotStart(&wire.Record{}),
	wire.TypeGap:             cannotStart(&wire.Gap{Reason: wire.GapCut, End: 1}),
	wire.TypeReaderInfo:      cannotStart(&wire.ReaderInfo{}),
	wire.TypeQueueInfo:       cannotStart(&wire.QueueInfo{}),
	wire.TypeHistoryInfo:     cannotStart(&wire.HistoryInfo{}),
}

// A new frame type must get a case, which says what permission it needs.
func TestEveryFrameHasAPermissionCase(t *testing.T) {
	for typ := wire.Type(1); typ < 1<<10; typ++ {
		c, ok := frameCases[typ]
		if named := !strings.HasPrefix(typ.String(), "type "); ok != named || ok && c.frame("q").Type() != typ {
			t.Errorf("frameCases has no correct case for %v", typ)
		}
	}
}

// exchange sends frames, followed by a message, a credit and a settle. It returns the first frame of the answer.
func exchange(s channel.Stream, frames ...wire.Frame) (wire.Frame, error) {
	defer s.CancelRead(0)
	defer s.CancelWrite(0)
	var b []byte
	for _, f := range frames {
		b = wire.Append(b, f)
	}
	for _, typ := range []wire.Type{wire.TypePublish, wire.TypeCredit, wire.TypeSettle} {
		b = wire.Append(b, frameCases[typ].frame(""))
	}
	_, _ = s.Write(b) // the node may refuse before it has read all; its answer counts
	return wire.NewReader(s).Next()
}

func ask(via rig.Entrance, f wire.Frame) (wire.Frame, error) {
	s, err := via.Open()
	if err != nil {
		return nil, err
	}
	return exchange(s, append(via.Prefix[:len(via.Prefix):len(via.Prefix)], f)...)
}

// commitIndex returns a queue's highest commit index on any node. Every change of the queue raises it.
func commitIndex(r *rig.Cluster, queue string) (index uint64) {
	for _, n := range r.Nodes {
		for _, g := range n.Local().Groups {
			if g.Queue == queue {
				index = max(index, g.Committed)
			}
		}
	}
	return index
}

// Every frame is refused for no key, a wrong key, a revoked key and a key without the permission. The answer is the
// same for a queue on this node, one on another node and one that does not exist. No queue changes.
func TestFramesNeedPermission(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3)
		r.MakeQueue("here", rig.On("n1"))
		r.MakeQueue("away", rig.On("n2"))
		r.MakeExchange("here", control.ExchangeFanout, control.Binding{Queue: "here"})
		c := r.Client()
		for _, queue := range []string{"here", "away"} {
			r.PublishOne(c, queue, "kept", []byte("secret"))
		}
		before := [2]uint64{commitIndex(r, "here"), commitIndex(r, "away")}
		if before[0] == 0 || before[1] == 0 {
			t.Fatalf("commit indexes %v", before)
		}

		t.Log("without permission")
		all, others := []string{"*"}, []string{"her", "heres*", "aw"}
		var work sync.WaitGroup
		for action, spec := range map[access.Action]*control.ClientSpec{
			access.Publish: {Publish: others, Consume: all, Admin: all},
			access.Consume: {Publish: all, Consume: others, Admin: all},
			access.Admin:   {Publish: all, Consume: all, Admin: others},
			roleAdmin:      {Publish: all, Consume: all, Admin: all},
			onExchange: {
				Publish: all, Consume: all, Admin: all,
				Exchanges: control.ExchangePermissions{Publish: others, Consume: all, Admin: all},
			},
			"": {},
		} {
			name := "no-" + string(action)
			r.SetClient(name, name, spec)
			for _, via := range r.Entrances(0, name) {
				work.Go(func() { checkRefusals(t, via, action) })
			}
		}
		work.Wait()

		t.Log("viewer")
		r.SetClient("viewer", "viewer", &control.ClientSpec{Role: control.ViewerRole})
		for _, via := range r.Entrances(0, "viewer") {
			for typ, c := range frameCases {
				if c.needs == "" {
					continue
				}
				f, err := ask(via, c.frame("away"))
				e, ok := f.(*wire.ErrorFrame)
				if refused := ok && e.Code == wire.NotAllowed; refused != (typ != wire.TypeAskHistory) {
					t.Errorf("%s: %v was answered with %+v, %v", via.Name, typ, f, err)
				}
			}
		}

		t.Log("revoked while connected")
		r.SetClient("revoked", "revoked", &control.ClientSpec{Role: control.AdminRole})
		entrances := r.Entrances(0, "revoked")
		watch, err := entrances[0].Open()
		rig.Must(t, err)
		if _, err := watch.Write(wire.Append(nil, &wire.OpenMembers{})); err != nil {
			t.Fatal(err)
		}
		members := wire.NewReader(watch)
		if f, err := members.Next(); err != nil || f.Type() != wire.TypeMember {
			t.Fatalf("before the revocation: %+v, %v", f, err)
		}
		r.SetClient("revoked", "", nil)
		for f, err := members.Next(); err == nil && f.Type() != wire.TypeError; {
			f, err = members.Next()
		}
		for _, via := range entrances {
			for typ, c := range frameCases {
				if typ == wire.TypeOpenChannels {
					continue // it opened the entrance "channel"
				}
				work.Go(func() {
					f, err := ask(via, c.frame("here")) // fails once the node has closed the connection
					if e, ok := f.(*wire.ErrorFrame); err == nil && (!ok || !c.refusedWith(e.Code)) {
						t.Errorf("%s: %v was answered with %+v", via.Name, typ, f)
					}
				})
			}
		}
		work.Wait()

		t.Log("handshake")
		r.Identity("wrong")
		peers := []string{endpoint.ALPNRaft, endpoint.ALPNPayload}
		all = append([]string{endpoint.ALPNMessaging, endpoint.ALPNChannels}, peers...)
		r.SetClient("admin", "admin", &control.ClientSpec{Role: control.AdminRole})
		refused := map[string][]string{"": all, "wrong": all, "revoked": all, "admin": peers, "client": peers}
		for key, protocols := range refused {
			for _, protocol := range protocols {
				checkTurnedAway(r, t, key, protocol)
			}
		}

		if after := [2]uint64{commitIndex(r, "here"), commitIndex(r, "away")}; after != before {
			t.Errorf("the commit indexes went from %v to %v", before, after)
		}
	})
}

// checkRefusals sends the frames that need an action, or with "" those that name no queue, for a key that lacks it.
func checkRefusals(t *testing.T, via rig.Entrance, lacks access.Action) {
	for typ, c := range frameCases {
		switch {
		case c.needs != lacks || c.needs == "" && c.ends == wire.OK:
		case c.needs == "":
			f, err := ask(via, c.frame(""))
			if e, ok := f.(*wire.ErrorFrame); !ok || !c.refusedWith(e.Code) {
				t.Errorf("%s: %v was answered with %+v, %v", via.Name, typ, f, err)
			}
		default:
			for _, queue := range []string{"here", "away", "none"} {
				want := wire.ErrorFrame{
					Code:   wire.NotAllowed,
					Detail: fmt.Sprintf("Client no-%s has no %[1]s permission for the queue %q", lacks, queue),
				}
				if lacks == roleAdmin {
					want.Detail = "A backup or restore needs the role admin"
				}
				if lacks == onExchange {
					want.Detail = fmt.Sprintf("Client no-exchange has no publish permission for the exchange %q", queue)
				}
				f, err := ask(via, c.frame(queue))
				if e, ok := f.(*wire.ErrorFrame); !ok || *e != want {
					t.Errorf("%s: %v for %s was answered with %+v, %v", via.Name, typ, queue, f, err)
				}
			}
		}
	}
}

// checkTurnedAway sends every frame right after the client's side of the handshake, before the node checks the key.
// On a protocol between nodes, the refusal of the handshake covers all frames between nodes.
func checkTurnedAway(r *rig.Cluster, t *testing.T, key, protocol string) {
	conn := r.DialQUIC(0, key, protocol)
	if conn == nil {
		return
	}
	var work sync.WaitGroup
	for typ, c := range frameCases {
		work.Go(func() {
			if s, err := conn.OpenStreamSync(r.Ctx); err == nil {
				if f, err := exchange(s, c.frame("here")); err == nil {
					t.Errorf("key %q on %s: %v was answered with %+v", key, protocol, typ, f)
				}
			}
		})
	}
	work.Wait()
	if _, err := conn.AcceptStream(r.Ctx); !rig.TurnedAway(err) {
		t.Errorf("key %q on %s: the connection ended with %v", key, protocol, err)
	}
}
