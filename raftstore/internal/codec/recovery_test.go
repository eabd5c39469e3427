package codec

import (
	"bytes"
	"errors"
	"reflect"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"weida/raftstore/internal/base"
	"weida/wal"
)

func sampleAppend() *raftpb.Message {
	return &raftpb.Message{
		Type: raftpb.MsgApp.Enum(), From: new(uint64(1)), To: new(uint64(2)), Term: new(uint64(7)),
		Index: new(uint64(4)), LogTerm: new(uint64(6)),
		Entries: []*raftpb.Entry{{Term: new(uint64(7)), Index: new(uint64(5))}},
	}
}

// sampleRecovery returns one valid frame of each kind, in order.
func sampleRecovery() []*Recovery {
	list := []*Recovery{
		{Kind: RecoveryAsk, Nodes: []NodeIncarnation{{Node: 1}, {Node: 300}}},
		{
			Kind: RecoveryReport, Recovering: true, Last: wal.Mark{Term: 6, Index: 500}, Applied: 3,
			Voters: []VoterSet{{Index: 3, Members: []base.Member{{Replica: 1, Node: 1}, {Replica: 2, Node: 300}}}},
			Nodes:  []NodeIncarnation{{Node: 1, Incarnation: 9}, {Node: 300}},
		},
		{Kind: RecoveryPull, Last: wal.Mark{Term: 8, Index: 500}, After: 4},
		{Kind: RecoveryEntries, Append: sampleAppend()},
		{Kind: RecoveryWait},
		{Kind: RecoveryGone},
	}
	for _, f := range list {
		f.From, f.To, f.Nonce, f.Term = 1, 2, 1<<64-1, 7
	}
	return list
}

func sameRecovery(a, b Recovery) bool {
	equal := proto.Equal(a.Append, b.Append)
	a.Append, b.Append = nil, nil
	return equal && reflect.DeepEqual(a, b)
}

func TestRecoveryFrames(t *testing.T) {
	t.Parallel()
	for _, f := range sampleRecovery() {
		b := AppendRecovery(nil, f)
		if got, err := ParseRecovery(b); err != nil || !IsRecovery(b) || !sameRecovery(*got, *f) {
			t.Errorf("%+v became %+v: %v", f, got, err)
		}
		for n := range b {
			if _, err := ParseRecovery(b[:n]); !errors.Is(err, ErrFrame) {
				t.Errorf("kind %d, cut to %d of %d bytes: %v", f.Kind, n, len(b), err)
			}
		}
		if _, err := ParseRecovery(append(b, 0)); !errors.Is(err, ErrFrame) {
			t.Errorf("kind %d with a trailing byte: %v", f.Kind, err)
		}
	}
	pull := &Recovery{Kind: RecoveryPull, From: 1, To: 2, Nonce: 3, Term: 4, Last: wal.Mark{Term: 5, Index: 300}, After: 7}
	if got, want := AppendRecovery(nil, pull), []byte{4, 3, 1, 2, 3, 4, 5, 0xac, 2, 7}; !bytes.Equal(got, want) {
		t.Errorf("a pull is %x, want %x", got, want)
	}
}

func TestInvalidRecoveryFrames(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		kind RecoveryKind
		harm func(*Recovery)
	}{
		"unknown kind":             {RecoveryWait, func(f *Recovery) { f.Kind = 7 }},
		"to itself":                {RecoveryWait, func(f *Recovery) { f.To = f.From }},
		"from a local ID":          {RecoveryWait, func(f *Recovery) { f.From = 1 << 63 }},
		"no nonce":                 {RecoveryWait, func(f *Recovery) { f.Nonce = 0 }},
		"a term that overflows":    {RecoveryWait, func(f *Recovery) { f.Term = 1<<64 - 1 }},
		"an entry of a later term": {RecoveryReport, func(f *Recovery) { f.Last.Term = f.Term + 1 }},
		"a recovering leader":      {RecoveryReport, func(f *Recovery) { f.Confirmed = true }},
		"no voters in a set":       {RecoveryReport, func(f *Recovery) { f.Voters[0].Members = nil }},
		"no target":                {RecoveryPull, func(f *Recovery) { f.Last = wal.Mark{} }},
		"no entries":               {RecoveryEntries, func(f *Recovery) { f.Append.Entries = nil }},
		"another's append":         {RecoveryEntries, func(f *Recovery) { f.From = 3 }},
	} {
		f := sampleRecovery()[c.kind-1]
		c.harm(f)
		if _, err := ParseRecovery(AppendRecovery(nil, f)); !errors.Is(err, ErrFrame) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func FuzzRecovery(f *testing.F) {
	for _, frame := range sampleRecovery() {
		f.Add(AppendRecovery(nil, frame))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		frame, err := ParseRecovery(b)
		if err != nil {
			return
		}
		if again, err := ParseRecovery(AppendRecovery(nil, frame)); err != nil || !sameRecovery(*frame, *again) {
			t.Errorf("%+v became %+v: %v", frame, again, err)
		}
	})
}
