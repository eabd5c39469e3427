package session

import (
	"bytes"
	"testing"
	"time"

	"weida/broker/endpoint/transport"
	"weida/broker/queue/engine"
	"weida/broker/wire"
)

type noReplicas struct{ Queues }

func (noReplicas) Local(string) (*engine.Queue, *wire.Error) {
	return nil, &wire.Error{Code: wire.NotReady}
}

// arrivedStream is a stream all of whose bytes have arrived.
type arrivedStream struct {
	transport.ReceiveStream
	bytes *bytes.Buffer
}

func (s arrivedStream) Read(p []byte) (int, error)    { return s.bytes.Read(p) }
func (arrivedStream) SetReadDeadline(time.Time) error { return nil }

func TestOnlyNodesWriteNotes(t *testing.T) {
	const length = 100_000
	server := &Server{o: Options{Queues: noReplicas{}}}
	r := &relay{session: &session{server: server}}
	for _, note := range [][]byte{nil, encodeNote(&keptNote{Node: 2, Number: 1})} {
		for _, forwarded := range []bool{false, true} {
			stream := arrivedStream{bytes: bytes.NewBuffer(wire.Append(note, &wire.BodyHead{Length: length}))}
			if forwarded {
				relayed := new(bytes.Buffer)
				if err := r.keep(&wire.Publish{Large: true, Length: length})(relayed, stream); err != nil {
					t.Fatal(err)
				}
				stream.bytes = relayed
			}
			in := bodyStream{stream: stream, length: length, forwarded: forwarded}
			if refused := in.readHead(); (refused != nil) != (note != nil) || in.note.Node != 0 {
				t.Errorf("the client's note %x, forwarded %t: read %v, %v", note, forwarded, in.note, refused)
			}
		}
	}
}
