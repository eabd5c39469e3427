package codec

import (
	"bytes"
	"errors"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"weida/raftstore/internal/base"
	"weida/segment"
)

// Messages, notices and heartbeats survive a round trip.
func TestFrames(t *testing.T) {
	for _, m := range sample() {
		got, err := ParseMessage(AppendMessage(nil, m))
		if err != nil || !proto.Equal(got, m) {
			t.Errorf("%v\nbecame %v: %v", m, got, err)
		}
	}
	q := Notice{From: 11, To: 12, Term: 7, Commit: 1 << 40}
	if got, err := ParseNotice(AppendNotice(nil, q)); err != nil || got != q {
		t.Errorf("%+v became %+v: %v", q, got, err)
	}
	var frame []byte
	for i := range uint64(3) {
		m := &raftpb.Message{
			Type: raftpb.MsgHeartbeat.Enum(), From: new(11 + i), To: new(21 + i), Term: new(i + 1), Commit: new(i),
		}
		frame = AppendBeat(frame, segment.GroupID(i), m)
	}
	frame = SetBeatDisk(frame, base.DiskNoSpace)
	n := uint64(0)
	disk, err := ParseBeats(frame, func(g segment.GroupID, m *raftpb.Message) {
		if uint64(g) != n || m.GetFrom() != 11+n || m.GetTo() != 21+n || m.GetTerm() != n+1 || m.GetCommit() != n {
			t.Errorf("heartbeat %d: group %d, %v", n, g, m)
		}
		n++
	})
	if err != nil || n != 3 || disk != base.DiskNoSpace {
		t.Errorf("%d heartbeats, disk %v: %v", n, disk, err)
	}
	if disk, err := ParseBeats(SetBeatDisk(nil, base.DiskSlow), nil); err != nil || disk != base.DiskSlow {
		t.Errorf("a frame without heartbeats: %v, %v", disk, err)
	}
}

// A message that no replica would send is rejected before Raft sees it.
func TestBadFrames(t *testing.T) {
	for name, spoil := range map[string]func(m *raftpb.Message){
		"a local kind":         func(m *raftpb.Message) { m.Type = raftpb.MsgHup.Enum() },
		"a snapshot":           func(m *raftpb.Message) { m.Snapshot = &raftpb.Snapshot{} },
		"nested messages":      func(m *raftpb.Message) { m.Responses = []*raftpb.Message{{}} },
		"no sender":            func(m *raftpb.Message) { m.From = nil },
		"to itself":            func(m *raftpb.Message) { m.To = m.From },
		"raft's own thread":    func(m *raftpb.Message) { m.From = new(uint64(1<<64 - 1)) },
		"no term":              func(m *raftpb.Message) { m.Term = nil },
		"a gap":                func(m *raftpb.Message) { m.Entries[1].Index = new(uint64(105)) },
		"a term that falls":    func(m *raftpb.Message) { m.Entries[1].Term = new(uint64(1)) },
		"a term of the future": func(m *raftpb.Message) { m.Entries[3].Term = new(uint64(9)) },
		"commands":             func(m *raftpb.Message) { m.Entries[0].Data = []byte{1, 2, 3} },
		"an old change":        func(m *raftpb.Message) { m.Entries[2].Type = raftpb.EntryConfChange.Enum() },
		"a change":             func(m *raftpb.Message) { m.Entries[2].Data = []byte{0xff} },
		"a long context":       func(m *raftpb.Message) { m.Context = make([]byte, 100) },
		"a large entry":        func(m *raftpb.Message) { m.Entries[0].Data = make([]byte, segment.DataMax+1) },
	} {
		m := sample()[0]
		spoil(m)
		b, err := proto.Marshal(m)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := ParseMessage(append([]byte{MessageFrame}, b...)); !errors.Is(err, ErrFrame) &&
			!errors.Is(err, ErrMembers) {
			t.Errorf("%s: %v", name, err)
		}
	}
	many := []byte{MessageFrame}
	for range raftEntriesMax + 1 {
		many = protowire.AppendBytes(protowire.AppendTag(many, 7, protowire.BytesType), nil)
	}
	if _, err := ParseMessage(many); !errors.Is(err, ErrFrame) {
		t.Errorf("many entries: %v", err)
	}
}

// Every accepted frame is one that a replica could have sent.
func FuzzFrame(f *testing.F) {
	for _, m := range sample() {
		f.Add(AppendMessage(nil, m))
		f.Add(AppendBeat(nil, 5, m))
	}
	f.Add(AppendNotice(nil, Notice{From: 1, To: 2, Term: 3, Commit: 4}))
	f.Fuzz(func(t *testing.T, b []byte) {
		if m, err := ParseMessage(b); err == nil {
			again, err := ParseMessage(AppendMessage(nil, m))
			if err != nil || !proto.Equal(m, again) {
				t.Errorf("%v\nbecame %v: %v", m, again, err)
			}
			for _, e := range m.GetEntries() {
				if e.GetType() == raftpb.EntryNormal && len(e.GetData()) > 0 {
					bodies := 0
					err := EachCommand(e.GetData(), func(_ []byte, hasBody bool) {
						if hasBody {
							bodies++
						}
					})
					err = errors.Join(err, segment.EachCommit(e.GetData(), func(segment.Commit) error { bodies--; return nil }))
					if err != nil || bodies != 0 {
						t.Errorf("entry %d was accepted and can't be applied: %v", e.GetIndex(), err)
					}
				}
			}
		}
		if len(b) > 0 {
			if q, err := ParseNotice(b); err == nil && (b[0] == QuiesceFrame || b[0] == KnownFrame) {
				if again, err := ParseNotice(AppendNotice(nil, q)); err != nil || again != q {
					t.Errorf("%+v became %+v: %v", q, again, err)
				}
			}
		}
		var beats []byte
		_, err := ParseBeats(b, func(g segment.GroupID, m *raftpb.Message) { beats = AppendBeat(beats, g, m) })
		if err == nil {
			var twice []byte
			_, err := ParseBeats(beats, func(g segment.GroupID, m *raftpb.Message) { twice = AppendBeat(twice, g, m) })
			if len(beats) > 0 && (err != nil || !bytes.Equal(beats, twice)) {
				t.Errorf("heartbeats %x became %x: %v", beats, twice, err)
			}
		}
	})
}

// Every accepted member table is a valid configuration.
func FuzzMembers(f *testing.F) {
	f.Add(AppendMembers(nil, sampleHead().Members))
	f.Fuzz(func(t *testing.T, b []byte) {
		list, err := parseMembers(b)
		if err != nil {
			return
		}
		if err := CheckMembers(list); err != nil {
			t.Error(err)
		}
		if again, err := parseMembers(AppendMembers(nil, list)); err != nil || len(again) != len(list) {
			t.Errorf("%v became %v: %v", list, again, err)
		}
	})
}

// sample returns messages that replicas send.
func sample() []*raftpb.Message {
	body := segment.Commit{Ref: segment.BodyRef{Term: 3, Seq: 1}, Length: 4, Digest: segment.DigestOf([]byte("body"))}
	data := segment.AppendData(nil, []segment.Commit{body},
		AppendCommand(AppendCommandCount(nil, 1), []byte("p"), true))
	cc, err := proto.Marshal(&raftpb.ConfChangeV2{
		Changes: []*raftpb.ConfChangeSingle{{Type: raftpb.ConfChangeAddNode.Enum(), NodeId: new(uint64(2))}},
		Context: AppendMembers(nil, sampleHead().Members),
	})
	if err != nil {
		panic(err)
	}
	entry := func(term, index uint64, kind raftpb.EntryType, data []byte) *raftpb.Entry {
		return &raftpb.Entry{Term: new(term), Index: new(index), Type: kind.Enum(), Data: data}
	}
	return []*raftpb.Message{
		{
			Type: raftpb.MsgApp.Enum(), From: new(uint64(11)), To: new(uint64(12)), Term: new(uint64(4)),
			Index: new(uint64(100)), LogTerm: new(uint64(3)), Commit: new(uint64(101)),
			Entries: []*raftpb.Entry{
				entry(3, 101, raftpb.EntryNormal, data), entry(4, 102, raftpb.EntryNormal, nil),
				entry(4, 103, raftpb.EntryConfChangeV2, cc), entry(4, 104, raftpb.EntryConfChangeV2, nil),
			},
		},
		{
			Type: raftpb.MsgAppResp.Enum(), From: new(uint64(12)), To: new(uint64(11)), Term: new(uint64(4)),
			Index: new(uint64(100)), Reject: new(true), RejectHint: new(uint64(90)), LogTerm: new(uint64(2)),
		},
		{
			Type: raftpb.MsgVote.Enum(), From: new(uint64(12)), To: new(uint64(11)), Term: new(uint64(5)),
			Index: new(uint64(100)), LogTerm: new(uint64(2)), Context: []byte("CampaignTransfer"),
		},
	}
}
