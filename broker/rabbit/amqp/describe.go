package amqp

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/rabbit/rabbitspec"
)

// Counters returns the listener's counters. They are zero for a nil Server.
func (s *Server) Counters() (n status.AMQPCounters) {
	if s == nil {
		return n
	}
	for _, c := range s.openConnections() {
		d := c.describe()
		n.Connections++
		n.Channels += d.Channels
		n.Consumers += d.Consumers
		n.Unacked += d.Unacked
	}
	n.Opened, n.Refused, n.Failed = s.counters.opened.Load(), s.counters.refused.Load(), s.counters.failed.Load()
	n.ChannelErrors, n.UnconfirmedRefused = s.counters.channelErrors.Load(), s.counters.unconfirmedRefused.Load()
	n.UnroutableDropped, n.ExclusiveDiscarded = s.counters.unroutableDropped.Load(), s.counters.exclusiveDiscarded.Load()
	return n
}

// Describe lists connections or consumers in the order of their cursors. A nil Server has none.
func (s *Server) Describe(q status.AMQPQuery) (a status.AMQPAnswer) {
	if s == nil {
		return a
	}
	a.Listen = s.Addr().String()
	list := s.openConnections()
	slices.SortFunc(list, func(a, b *connection) int { return cmp.Compare(a.id, b.id) })
	for _, c := range list {
		own := q.SeesAll || q.Caller != "" && q.Caller == c.caller().Who.Name
		switch {
		case len(a.Connections)+len(a.Consumers) >= q.Limit:
			return a
		case q.Client != "" && q.Client != c.user:
		case q.Consumers:
			found := c.matchingConsumers(q, own)
			a.Consumers = append(a.Consumers, found[:min(len(found), q.Limit-len(a.Consumers))]...)
		case own && (status.AMQPConnection{Node: q.Node, ID: c.id}).Cursor() > string(q.After):
			d := c.describe()
			if d.Node = q.Node; q.Named == "" || d.IsNamed(q.Named) {
				a.Connections = append(a.Connections, d)
			}
		}
	}
	return a
}

func (c *connection) describe() status.AMQPConnection {
	d := status.AMQPConnection{
		ID: c.id, Client: c.user, Token: c.caller().Who.Token, From: c.remoteAddr(), Name: c.peer.name,
		Product: c.peer.product, VirtualHost: rabbitspec.HostOf(c.prefix), TLS: c.secure,
		Heartbeat: int(c.heartbeat / time.Second), AgeSeconds: int64(time.Since(c.since) / time.Second),
	}
	for _, ch := range c.openChannels() {
		d.Channels++
		d.ChannelNumbers = append(d.ChannelNumbers, ch.number())
		for _, consumer := range ch.describeConsumers() {
			d.Consumers++
			d.Unacked += consumer.Unacked
		}
	}
	slices.Sort(d.ChannelNumbers)
	return d
}

// matchingConsumers returns the consumers that a query asks for, in order. own says that its caller may see them all.
func (c *connection) matchingConsumers(q status.AMQPQuery, own bool) (list []status.AMQPConsumer) {
	for _, ch := range c.openChannels() {
		for _, d := range ch.describeConsumers() {
			d.Node, d.Connection, d.Client, d.Channel = q.Node, c.id, c.user, ch.number()
			d.Tag, d.From = strings.ToValidUTF8(d.Tag, "\uFFFD"), c.remoteAddr()
			visible := own || control.Covers(q.AdminOf, d.Queue)
			if visible && (q.Queue == "" || q.Queue == d.Queue) && d.Cursor() > string(q.After) {
				list = append(list, d)
			}
		}
	}
	slices.SortFunc(list, func(a, b status.AMQPConsumer) int {
		return cmp.Or(cmp.Compare(a.Channel, b.Channel), cmp.Compare(a.Tag, b.Tag))
	})
	return list
}
