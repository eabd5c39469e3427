package jetstream

import (
	"context"
	"errors"

	"weida/broker/connector/driver"
)

func (r *remote) Bounds() driver.Guarantee { return driver.Guarantee{} }

func (r *remote) OpenSource(context.Context, driver.Options) (driver.Source, error) {
	return nil, errors.ErrUnsupported
}

func (r *remote) OpenSink(context.Context, driver.Options) (driver.Sink, error) {
	return nil, errors.ErrUnsupported
}
