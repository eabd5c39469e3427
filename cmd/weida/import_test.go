package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/rogpeppe/go-internal/testscript"
)

// declaration is a queue, an exchange or a binding in RabbitMQ's definitions.
type declaration struct {
	Vhost, Name, Type, Source, Destination string
	Durable, Internal                      bool
	AutoDelete                             bool   `json:"auto_delete"`
	DestinationType                        string `json:"destination_type"`
	RoutingKey                             string `json:"routing_key"`
	Arguments                              amqp.Table
}

// table returns the arguments as an application sends them, with integers for whole numbers.
func (d declaration) table() amqp.Table {
	for name, value := range d.Arguments {
		if f, ok := value.(float64); ok && f == float64(int64(f)) {
			d.Arguments[name] = int64(f)
		}
	}
	return d.Arguments
}

// cmdDeclare declares what a definitions file has in one virtual host, on the AMQP listener of `node dev`.
func cmdDeclare(ts *testscript.TestScript, neg bool, args []string) {
	n, ok := ts.Value(nodeKey{}).(*node)
	if !ok || len(args) != 4 {
		ts.Fatalf("usage: declare FILE VHOST USER PASSWORD-FILE")
	}
	var file struct{ Queues, Exchanges, Bindings []declaration }
	ts.Check(json.Unmarshal([]byte(ts.ReadFile(args[0])), &file))
	login := &amqp.PlainAuth{Username: args[2], Password: strings.TrimSpace(ts.ReadFile(args[3]))}
	conn, err := amqp.DialConfig(regexp.MustCompile(`amqp://\S+`).FindString(n.Stdout()),
		amqp.Config{Vhost: args[1], SASL: []amqp.Authentication{login}})
	ts.Check(err)
	defer conn.Close()
	ch, err := conn.Channel()
	ts.Check(err)
	each := func(list []declaration, declare func(declaration) error) {
		for _, d := range list {
			if err == nil && cmp.Or(d.Vhost, args[1]) == args[1] {
				err = declare(d)
			}
		}
	}
	each(file.Exchanges, func(d declaration) error {
		return ch.ExchangeDeclare(d.Name, d.Type, d.Durable, d.AutoDelete, d.Internal, false, d.table())
	})
	each(file.Queues, func(d declaration) error {
		_, err := ch.QueueDeclare(d.Name, d.Durable, d.AutoDelete, false, false, d.table())
		return err
	})
	each(file.Bindings, func(d declaration) error {
		if d.DestinationType == "exchange" {
			return ch.ExchangeBind(d.Destination, d.RoutingKey, d.Source, false, d.table())
		}
		return ch.QueueBind(d.Destination, d.RoutingKey, d.Source, false, d.table())
	})
	if neg != (err != nil) {
		ts.Fatalf("the declares ended with %v", err)
	}
	fmt.Fprintln(ts.Stdout(), err)
}
