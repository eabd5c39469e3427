//go:build system

package interop

import (
	"context"
	"errors"
	"fmt"

	goamqp "github.com/Azure/go-amqp"

	"weida/broker/control"
)

// amqpClient is the part of a system that is the same for every AMQP 1.0 broker.
type amqpClient struct {
	addr   string
	prefix string // turns a queue's name into its AMQP address
}

// amqpWindow is the number of messages that the bare client has in flight.
const amqpWindow = 1024

func (c amqpClient) Addr() string { return c.addr }

func (c amqpClient) Spec(d direction, name string) control.ConnectorSpec {
	spec := control.ConnectorSpec{
		Protocol: "amqp", Address: "amqp://" + c.addr, Evidence: "stored:flushed", Loss: "duplicates",
		Policy: map[string]string{"source": c.prefix + name},
	}
	if d == sink {
		spec.Evidence, spec.Loss = "accepted", "duplicates,restart"
		spec.Policy = map[string]string{"target": c.prefix + name}
	}
	return spec
}

func (amqpClient) Key(string) string { return "order.created" }

// session runs do on a new connection. The end of the session makes the server process everything that was sent.
func (c amqpClient) session(ctx context.Context, do func(*goamqp.Session) error) error {
	conn, err := goamqp.Dial(ctx, "amqp://"+c.addr, &goamqp.ConnOptions{SASLType: goamqp.SASLTypePlain(user, password)})
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }() // the session's end reports any failure
	session, err := conn.NewSession(ctx, nil)
	if err != nil {
		return err
	}
	return errors.Join(do(session), session.Close(ctx))
}

func (c amqpClient) Publish(ctx context.Context, name string, list []message) error {
	messages := make([]*goamqp.Message, len(list))
	for i, m := range list {
		out := goamqp.NewMessage(m.Body)
		out.Header = &goamqp.MessageHeader{Durable: true, Priority: 4}
		if m.Key != "" || m.ContentType != "" || m.Headers != nil {
			out.Properties = &goamqp.MessageProperties{Subject: &m.Key, ContentType: &m.ContentType}
			out.ApplicationProperties = make(map[string]any)
			for name, value := range m.Headers {
				out.ApplicationProperties[name] = value
			}
		}
		messages[i] = out
	}
	return c.send(ctx, name, messages...)
}

func (c amqpClient) send(ctx context.Context, name string, messages ...*goamqp.Message) error {
	return c.session(ctx, func(session *goamqp.Session) error {
		sender, err := session.NewSender(ctx, c.prefix+name, nil)
		if err != nil {
			return err
		}
		var receipts []goamqp.SendReceipt
		for len(messages)+len(receipts) > 0 {
			if len(messages) > 0 && len(receipts) < amqpWindow {
				receipt, err := sender.SendWithReceipt(ctx, messages[0], nil)
				if err != nil {
					return err
				}
				messages, receipts = messages[1:], append(receipts, receipt)
				continue
			}
			state, err := receipts[0].Wait(ctx)
			if _, ok := state.(*goamqp.StateAccepted); !ok {
				return errors.Join(fmt.Errorf("the outcome is %v", state), err)
			}
			receipts = receipts[1:]
		}
		return nil
	})
}

func (c amqpClient) Consume(ctx context.Context, name string, each func(message) bool) error {
	return c.receive(ctx, name, func(in *goamqp.Message) bool {
		m := message{Body: in.GetData(), Headers: make(map[string]string)}
		if p := in.Properties; p != nil && p.Subject != nil {
			m.Key = *p.Subject
		}
		if p := in.Properties; p != nil && p.ContentType != nil {
			m.ContentType = *p.ContentType
		}
		for name, value := range in.ApplicationProperties {
			m.Headers[name] = fmt.Sprint(value)
		}
		return each(m)
	})
}

func (c amqpClient) receive(ctx context.Context, name string, each func(*goamqp.Message) bool) error {
	return c.session(ctx, func(session *goamqp.Session) error {
		receiver, err := session.NewReceiver(ctx, c.prefix+name, &goamqp.ReceiverOptions{Credit: amqpWindow})
		for more := true; more && err == nil; {
			var m *goamqp.Message
			if m, err = receiver.Receive(ctx, nil); err == nil {
				more, err = each(m), receiver.AcceptMessage(ctx, m)
			}
		}
		return err
	})
}
