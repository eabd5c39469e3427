package client

import (
	"context"

	"weida/broker/wire"
)

// share makes a producer that is not open yet one of ProducerOptions.Shared.
func (p *Producer) share() error {
	if p.o.ID == "" {
		return &wire.Error{Code: wire.BadSequence, Detail: "A shared producer needs an ID"}
	}
	p.instance = wire.SharedInstance
	return nil
}

// restartWindow waits, with mu held, until every message has its result. The next one may then have any sequence.
func (p *Producer) restartWindow(ctx context.Context) error {
	if err := waitFor(ctx, p.changed, &p.err, func() bool { return p.window.count == 0 }); err != nil {
		return err
	}
	p.window.fresh = true
	return nil
}
