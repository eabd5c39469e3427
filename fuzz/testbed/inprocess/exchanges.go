package inprocess

import (
	"errors"

	"weida/broker/control"
	"weida/broker/wire"
)

// MakeExchange creates an exchange with bindings.
func (c *Cluster) MakeExchange(name string, typ control.ExchangeType, bindings ...control.Binding) {
	c.T.Helper()
	c.Change(control.Mutation{
		Verb: control.Apply, Kind: control.KindExchange, Name: name, Exchange: &control.ExchangeSpec{Type: typ},
	})
	c.Bind(name, bindings...)
}

// Bind adds bindings to an exchange, and returns when every running node routes by them.
func (c *Cluster) Bind(exchange string, bindings ...control.Binding) {
	c.T.Helper()
	c.changeBindings(exchange, false, bindings)
}

// Unbind removes bindings, as Bind adds them.
func (c *Cluster) Unbind(exchange string, bindings ...control.Binding) {
	c.T.Helper()
	c.changeBindings(exchange, true, bindings)
}

// changeBindings repeats a command that is not answered, as Mutate does.
func (c *Cluster) changeBindings(exchange string, remove bool, list []control.Binding) {
	c.T.Helper()
	for len(list) > 0 {
		n := control.BindBatchLen(list)
		res, err := c.Any().Bind(c.Ctx, control.Bind{Exchange: exchange, Remove: remove, Bindings: list[:n]})
		e, refused := errors.AsType[*wire.Error](err)
		if refused && (e.Code == wire.NotCommitted || e.Code == wire.MutationIndeterminate) && c.Ctx.Err() == nil {
			continue
		}
		c.Check(err)
		if res.Err != nil {
			c.T.Fatal(res.Err)
		}
		list = list[n:]
	}
}
