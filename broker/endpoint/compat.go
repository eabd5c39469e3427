package endpoint

import (
	"context"
	"errors"
	"io"
	"net/netip"

	"github.com/quic-go/quic-go"

	"weida/broker/internal/bodystream"
)

// FrameStream reads a stream whose frames may name bodies. Its reader must take, claim or drop the bodies of all
// complete frames before it reads again.
type FrameStream = bodystream.FrameStream

// BodyStreams matches a connection's incoming unidirectional streams with the frames that name them. Either may arrive
// first. QUIC's stream credit bounds how many streams wait. The zero value is ready.
type BodyStreams struct{ set bodystream.Set }

// Serve accepts streams until the connection or ctx ends.
func (b *BodyStreams) Serve(ctx context.Context, conn *Conn) {
	b.set.Serve(ctx, func(ctx context.Context) (bodystream.Stream, error) { return conn.AcceptUniStream(ctx) })
}

// Claim says that a frame has named the stream of that number. The caller takes or drops it later.
func (b *BodyStreams) Claim(id uint64) { b.set.Claim(id) }

// Take waits for a stream. If ctx ends first, the stream is dropped when it arrives. The caller must read the stream to
// its end or cancel it, and then call its ReleaseStreamCredit. A stream may be taken or dropped only once.
func (b *BodyStreams) Take(ctx context.Context, id uint64) (*quic.ReceiveStream, error) {
	taken, err := b.set.Take(ctx, id)
	stream, _ := taken.(*quic.ReceiveStream) // nil after an error
	return stream, err
}

// Drop says that nobody will read the stream of that number. It never waits.
func (b *BodyStreams) Drop(id uint64) { b.set.Drop(id) }

// Frames wraps a stream of the same connection.
func (b *BodyStreams) Frames(stream io.Reader) *FrameStream { return b.set.Frames(stream) }

// CountTurns says that frames travel on channels, where the data of other channels can delay them for any time.
// turns returns how often the peer has let every channel send. It must not wait. It is nil after the channels end.
func (b *BodyStreams) CountTurns(turns func() uint64) { b.set.CountTurns(turns) }

// ALPNBulk is the protocol of the further connections for bodies that earlier releases have. No listener speaks it.
const ALPNBulk = "weida-bulk/1"

// ExpectBulk has no effect.
func (l *Listener) ExpectBulk(netip.AddrPort, uint16) (forget func()) { return func() {} }

// DialBulk returns errors.ErrUnsupported.
func (l *Listener) DialBulk(context.Context, *Conn, func(port uint16) error) (*Conn, error) {
	return nil, errors.ErrUnsupported
}
