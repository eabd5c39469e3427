package kafka

import (
	"context"
	"errors"

	"weida/broker/connector/driver"
)

// OpenSource is not available yet.
func (r *remote) OpenSource(context.Context, driver.Options) (driver.Source, error) {
	return nil, errors.ErrUnsupported
}

// OpenSink is not available yet.
func (r *remote) OpenSink(context.Context, driver.Options) (driver.Sink, error) {
	return nil, errors.ErrUnsupported
}
