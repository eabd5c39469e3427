package definitions

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"

	"weida/broker/rabbit/rabbitspec"
	"weida/broker/wire/routing"
	"weida/internal/text/input/document"
)

// This file reads the bodies of RabbitMQ's management API, which are a definitions file or one of its entries.

// Queue is the definition of a queue.
type Queue struct {
	Name string
	Type string // "" unless the definition states one
	Declared
}

// Declare returns the queue's declare.
func (q *Queue) Declare() rabbitspec.Queue {
	d := q.Declared
	if typ := typeNamed(q.Type); typ != "" && typ != "undefined" {
		d.Arguments = d.Arguments.with(rabbitspec.QueueType, typ)
	}
	return d.Queue()
}

// Exchange is the definition of an exchange.
type Exchange struct {
	Name, Type string
	Internal   bool
	Declared
}

// Declare returns the exchange's declare.
func (e *Exchange) Declare() rabbitspec.Exchange {
	return rabbitspec.Exchange{
		Name: e.Name, Type: e.Type, Durable: e.Durable, AutoDelete: e.AutoDelete, Internal: e.Internal,
		Arguments: e.Arguments.Arguments(),
	}
}

// Binding is the definition of a binding.
type Binding struct {
	Source, Destination, Key string
	ToExchange               bool
	Arguments                rabbitspec.Arguments
}

// Topology is the part of a definitions file that is in one virtual host, and is not about users.
type Topology struct {
	Queues    []Queue
	Exchanges []Exchange
	Bindings  []Binding
	Policies  []*Policy // in the order in which to write them
}

// ReadTopology returns the entries of a definitions file by virtual host. Unless host is "", all are for that one.
// What has no counterpart is an error.
func ReadTopology(text []byte, host string) (map[string]*Topology, error) {
	root, err := readObject(text)
	if err != nil {
		return nil, err
	}
	r := &reader{host: host}
	r.readSections(root)
	for _, p := range r.parameters {
		if p.component != hostLimits {
			r.fail(fmt.Errorf("the %s parameter %s is not supported; remove it from the file",
				shown(cmp.Or(p.component, "global")), shown(p.name)))
		}
	}
	for _, key := range r.unknownSections {
		if len(root.Field(key).Items()) > 0 {
			r.fail(fmt.Errorf("the section %s is not known; remove it from the file", shown(key)))
		}
	}
	if r.ofOneHost && host == "" {
		r.fail(errors.New("an entry names no virtual host; send the export of one host to definitions/VHOST"))
	}
	byHost := make(map[string]*Topology)
	in := func(stated string) *Topology {
		name := cmp.Or(host, stated)
		byHost[name] = cmp.Or(byHost[name], new(Topology))
		return byHost[name]
	}
	for _, q := range r.queues {
		t := in(q.host)
		t.Queues = append(t.Queues, r.exportedQueue(q))
	}
	for _, e := range r.exchanges {
		if t := in(e.host); !isRabbitMQsOwn(e.name) {
			t.Exchanges = append(t.Exchanges, Exchange{e.name, e.exchangeType, e.internal, e.declared()})
		}
	}
	for _, b := range r.bindings {
		arguments := argumentsOf(b.arguments)
		for i, a := range arguments {
			if a.Text == "undefined" { // RabbitMQ exports a void value so
				arguments[i].Text = ""
				arguments[i].Type = routing.Void
			}
		}
		if t := in(b.host); b.source != "" || b.toExchange || b.key != b.destination { // every queue has that binding
			t.Bindings = append(t.Bindings, Binding{b.source, b.destination, b.key, b.toExchange, arguments})
		}
	}
	for _, p := range inWritingOrder(r.policies) {
		compiled, err := p.checked()
		if err != nil {
			r.fail(fmt.Errorf("%s: %w", p.subject(), err))
		}
		t := in(p.host)
		t.Policies = append(t.Policies, compiled)
	}
	return byHost, r.err
}

// readObject takes an empty body for an empty object, as RabbitMQ does.
func readObject(body []byte) (document.Value, error) {
	if len(bytes.TrimSpace(body)) == 0 {
		body = []byte("{}")
	}
	v, err := document.ReadJSON(body, valuesMax)
	if err == nil && v.Kind() != document.Object {
		err = v.Expected("an object")
	}
	return v, err
}

func (r *reader) exportedQueue(q queue) Queue {
	if q.exclusive {
		r.fail(fmt.Errorf("the queue %s is exclusive, which needs a connection", shown(q.name)))
	}
	return Queue{q.name, q.queueType, q.declared()}
}

// ReadQueue reads the body that declares a queue.
func ReadQueue(name string, body []byte) (Queue, error) {
	v, err := readObject(body)
	r := &reader{err: err}
	q := r.queueOf(v, false)
	q.name = name
	return r.exportedQueue(q), r.err
}

// ReadExchange reads the body that declares an exchange.
func ReadExchange(name string, body []byte) (Exchange, error) {
	v, err := readObject(body)
	r := &reader{err: err}
	e := r.exchangeOf(v, false)
	return Exchange{name, e.exchangeType, e.internal, e.declared()}, r.err
}

// ReadBinding reads the body that makes a binding, and returns that without its ends.
func ReadBinding(body []byte) (Binding, error) {
	v, err := readObject(body)
	r := &reader{err: err}
	b := Binding{Key: r.textOr(v.Field("routing_key"), ""), Arguments: argumentsOf(r.table(v.Field("arguments")))}
	if len(b.Key) > routing.KeyMax {
		r.fail(fmt.Errorf("the routing key has %d bytes, and the limit is %d", len(b.Key), routing.KeyMax))
	}
	return b, r.err
}

// ReadPolicy reads the body that sets a policy or an operator policy.
func ReadPolicy(name string, operator bool, body []byte) (*Policy, error) {
	v, err := readObject(body)
	r := &reader{err: err}
	p := r.policyOf(v, operator)
	p.name = name
	if r.err != nil {
		return nil, r.err
	}
	return p.checked()
}
