package rabbitapi

import (
	"cmp"

	"weida/broker/admin/httpapi"
	"weida/broker/control"
	"weida/broker/rabbit/rabbitapi/messages"
)

// publishMax limits the body of a publish, in bytes. The largest message of AMQP fits as base64.
const publishMax = 24 << 20

// overAMQP serves a request over a connection of the caller. The audit log gets a line for it.
func (r *request) overAMQP(verb string, kind control.Kind, serve func(*messages.Connection) error) error {
	r.call.Audit.Logged = true
	r.call.Note("verb", verb)
	r.call.Note("kind", string(kind))
	r.call.Note("name", r.prefix+r.name)
	socket, err := r.o.Connect(r.call.Caller, r.call.RemoteAddr)
	if err != nil {
		return err
	}
	c, err := messages.Open(r.ctx, socket, r.host, cmp.Or(r.who.Name, "guest"))
	if err != nil {
		return err
	}
	defer c.Close()
	return serve(c)
}

func (r *request) publish() error {
	exchange := exchangeName(r.name)
	if exchange != "" {
		if err := r.call.Authorize(httpapi.ExchangePublisher, r.prefix+exchange); err != nil {
			return err
		}
	}
	release, err := r.admitBody()
	if err != nil {
		return err
	}
	defer release()
	body, err := r.readBytes(publishMax)
	if err != nil {
		return err
	}
	var p messages.Publish
	if err := decode(body, &p); err != nil {
		return err
	}
	frames, keys, err := p.Frames(exchange)
	if err != nil {
		return err
	}
	h, err := r.changeHost()
	if err := cmp.Or(err, r.checkTargets(exchange, keys), h.CheckExists()); err != nil {
		return err
	}
	return r.overAMQP("publish", control.KindExchange, func(c *messages.Connection) error {
		routed, err := c.Publish(frames)
		if err != nil {
			return err
		}
		return write(r, &struct {
			Routed bool `json:"routed"`
		}{routed})
	})
}

// checkTargets refuses a publish that names an exchange or a queue of another virtual host.
func (r *request) checkTargets(exchange string, keys []string) (err error) {
	h := r.topologyHost()
	if exchange != "" {
		return h.CheckName(control.KindExchange, exchange)
	}
	for _, key := range keys {
		err = cmp.Or(err, h.CheckName(control.KindQueue, key))
	}
	return err
}

func (r *request) getMessages() error {
	if err := r.call.Authorize(httpapi.QueueConsumer, r.prefix+r.name); err != nil {
		return err
	}
	var g messages.Get
	if err := readBody(r, &g); err != nil {
		return err
	}
	if err := cmp.Or(g.Check(), r.checkHost(), r.topologyHost().CheckName(control.KindQueue, r.name)); err != nil {
		return err
	}
	return r.overAMQP("get", control.KindQueue, func(c *messages.Connection) error {
		begun, err := c.Get(r.w, r.name, &g)
		if !begun {
			return err
		}
		r.call.Incomplete = err != nil
		return nil
	})
}
