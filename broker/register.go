package broker

import (
	"context"

	"github.com/quic-go/quic-go"

	"weida/broker/engine"
	"weida/broker/queue"
	"weida/broker/wire"
)

// openingContext bounds the opening of a stream. For a producer with an id it ends when the client gives the stream up:
// a late registration would fence the client's next stream.
func openingContext(ctx context.Context, stream *quic.Stream, first wire.Frame) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	if open, ok := first.(*wire.OpenProducer); !ok || open.Producer == "" {
		return ctx, cancel
	}
	if stream.Context().Err() != nil {
		cancel()
	}
	stop := context.AfterFunc(stream.Context(), cancel)
	return ctx, func() { stop(); cancel() }
}

// register makes the stream the holder of its producer id.
func (p *producer) register(ctx context.Context, open wire.OpenProducer, opened *wire.Opened) (err *wire.Error) {
	s := p.session
	claim := engine.Claim{
		ID: open.Producer, Client: s.peer, Instance: open.Instance, Resume: open.Resume,
		ClusterVersion: s.node.clusterVersion(),
	}
	opened.Low, opened.Next, err = p.engine.Register(ctx, claim,
		func(ctx context.Context, c queue.Command) (queue.Effect, *wire.Error) { return s.ask(ctx, p.queue, c) })
	return err
}

// leave gives back what openProducer took.
func (p *producer) leave() {
	p.engine.Close()
	p.queue.Leave()
}
