package codec

import (
	"bytes"
	"errors"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// Nodes of the first release use the protobuf library, so both must produce the same bytes and read them alike.
func TestMessagesMatchProtobuf(t *testing.T) {
	most := uint64(1<<64 - 1)
	full := &raftpb.Message{
		Type: raftpb.MsgAppResp.Enum(), To: new(uint64(1)), From: new(uint64(2)), Term: &most, LogTerm: new(uint64(0)),
		Index: new(uint64(128)), Commit: new(uint64(5)), Vote: new(uint64(6)), Reject: new(true),
		RejectHint: new(uint64(7)), Context: []byte("context"),
		Entries: []*raftpb.Entry{{}, {Data: []byte{}}, {Term: &most, Index: &most, Data: make([]byte, 1<<14)}, {}, {}},
	}
	for _, m := range append(sample(), full, &raftpb.Message{Reject: new(false), Context: []byte{}}) {
		want, err := proto.Marshal(m)
		if err != nil {
			t.Fatal(err)
		}
		if got := appendMessage(nil, m); !bytes.Equal(got, want) {
			t.Errorf("%v: encoded as %.100x, want %.100x", m.GetType(), got, want)
		}
		got, err := parseMessage(want)
		clear(want) // the result must not alias it
		if err != nil || !proto.Equal(got, m) {
			t.Errorf("%v: decoded differently: %v", m.GetType(), err)
		}
	}
}

func TestMalformedMessages(t *testing.T) {
	number := func(num protowire.Number) []byte { return appendNumber(nil, num, new(uint64(1))) }
	nested := func(num protowire.Number, b []byte) []byte {
		return protowire.AppendBytes(protowire.AppendTag(nil, num, protowire.BytesType), b)
	}
	for name, b := range map[string][]byte{
		"a field twice":             append(number(messageTo), number(messageTo)...),
		"field zero":                {0, 1},
		"an unknown field":          number(20),
		"bytes for a number":        nested(messageTerm, nil),
		"a number for an entry":     number(messageEntries),
		"a fixed-size number":       {messageTerm<<3 | byte(protowire.Fixed32Type), 1, 2, 3, 4},
		"a truncated number":        {messageTerm << 3, 0x80},
		"a truncated entry":         nested(messageEntries, number(entryTerm))[:3],
		"a number for entry data":   nested(messageEntries, number(entryData)),
		"an unknown field of entry": nested(messageEntries, number(entryData+1)),
	} {
		if _, err := parseMessage(b); !errors.Is(err, ErrFrame) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
