package rabbitmq

import (
	"context"
	"errors"

	"weida/broker/connector/driver"
	"weida/broker/wire"
)

const (
	offsetMax     = 1<<46 - 2
	askManagement = "set policy.managementURL to let the connector find out"
)

func sinkGuarantee(e wire.Evidence, basis string) driver.Guarantee {
	return driver.Guarantee{Evidence: e, Losses: []string{driver.LossDuplicates}, Basis: basis}
}

func (r *remote) OpenSource(context.Context, driver.Options) (driver.Source, error) {
	return nil, errors.ErrUnsupported
}

func (r *remote) OpenSink(context.Context, driver.Options) (driver.Sink, error) {
	return nil, errors.ErrUnsupported
}
