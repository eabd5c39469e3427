package admin

import (
	"cmp"
	"context"
	"encoding/hex"
	"slices"
	"strconv"
	"strings"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/nodecall"
)

// amqpRoutes lists the users of all nodes' AMQP listeners.
type amqpRoutes struct{ *observer }

func (s amqpRoutes) routes() []httpapi.Route {
	params := []httpapi.Param{
		{Name: "client", Doc: "return only those of this client"},
		{Name: "connection", Doc: "return only those of the connection NODE/ID"},
		{Name: "limit", Doc: "the most items to return, up to the default of " + strconv.Itoa(status.AMQPPageMax)},
		{Name: "after", Doc: "the next of the previous page"},
	}
	return []httpapi.Route{
		httpapi.JSON(s.connections, httpapi.Route{
			Method: "GET", Path: "/v1/amqp/connections", Needs: httpapi.AnyKey, Params: params,
			Summary: "list the AMQP connections of all nodes; the role client gets its own",
		}),
		httpapi.JSON(s.consumers, httpapi.Route{
			Method: "GET", Path: "/v1/amqp/consumers", Needs: httpapi.AnyKey,
			Params:  slices.Concat([]httpapi.Param{{Name: "queue", Doc: "return only those of this queue"}}, params),
			Summary: "list the AMQP consumers of all nodes; the role client gets its own, and those of queues it administers",
		}),
	}
}

func (s amqpRoutes) connections(c *httpapi.Call) (status.AMQPConnectionList, error) {
	return amqpPage(c, s.ops, status.AMQPQuery{},
		func(a status.AMQPAnswer) []status.AMQPConnection { return a.Connections })
}

func (s amqpRoutes) consumers(c *httpapi.Call) (status.AMQPConsumerList, error) {
	return amqpPage(c, s.ops, status.AMQPQuery{Consumers: true, Queue: c.Query["queue"]},
		func(a status.AMQPAnswer) []status.AMQPConsumer { return a.Consumers })
}

// amqpPage completes a query from the request, asks all nodes, and merges their items into one page.
func amqpPage[T interface{ Cursor() string }](
	c *httpapi.Call, ops *Operations, q status.AMQPQuery, itemsOf func(status.AMQPAnswer) []T,
) (list status.AMQPList[T], err error) {
	if q.After, err = hex.DecodeString(c.Query["after"]); err != nil {
		return list, httpapi.Bad("after is the next of the previous page, not %q", status.Clip(c.Query["after"]))
	}
	before, within, err := connectionCursors(c)
	if err != nil {
		return list, err
	}
	q.After = []byte(max(string(q.After), before))
	limit, err := pageLimit(c, status.AMQPPageMax)
	if err != nil {
		return list, err
	}
	who, err := c.Principal()
	if err != nil {
		return list, err
	}
	q.Client, q.Limit = c.Query["client"], limit+1 // one more shows that there is another page
	q.SeesAll, q.Caller, q.AdminOf = who.SeesStatus(), who.Name, who.Permissions.Admin
	list.Items, list.Nodes = []T{}, []status.AMQPNode{}
	answers := ops.askAMQP(c.Context(), q)
	slices.SortFunc(answers, func(a, b status.AMQPAnswer) int { return cmp.Compare(a.Node, b.Node) })
	for _, a := range answers {
		list.Items, list.Nodes = append(list.Items, itemsOf(a)...), append(list.Nodes, a.AMQPNode)
	}
	list.Items = slices.DeleteFunc(list.Items, func(item T) bool { return !strings.HasPrefix(item.Cursor(), within) })
	if items := list.Items; len(items) > limit {
		list.Items, list.Next = items[:limit], hex.EncodeToString([]byte(items[limit-1].Cursor()))
	}
	return list, nil
}

// connectionCursors returns a cursor just before the items of the connection in a request, and the prefix of their
// cursors. Both are empty if the request names none.
func connectionCursors(c *httpapi.Call) (before, within string, _ error) {
	ref, given := c.Query["connection"]
	if !given {
		return "", "", nil
	}
	slash := strings.LastIndexByte(ref, '/')
	id, err := strconv.ParseUint(ref[slash+1:], 10, 64)
	if slash < 1 || err != nil || id == 0 {
		return "", "", httpapi.Bad("connection is NODE/ID, such as n1/7, not %q", status.Clip(ref))
	}
	previous := status.AMQPConnection{Node: ref[:slash], ID: id - 1}
	return previous.Cursor() + "\xff", status.AMQPConnection{Node: ref[:slash], ID: id}.Cursor(), nil
}

var describeAMQP = nodecall.Declare(&calls, "amqp",
	func(o *Operations, _ context.Context, q status.AMQPQuery) (status.AMQPAnswer, error) {
		return o.Ports.AMQP.Load().Describe(q), nil
	})

// askAMQP asks every member for its AMQP connections or consumers.
func (o *Operations) askAMQP(ctx context.Context, q status.AMQPQuery) []status.AMQPAnswer {
	ctx, cancel := context.WithTimeout(ctx, nodecall.ReadTimeout)
	defer cancel()
	return nodecall.AskAll(o.Nodes(), func(member *control.Node) status.AMQPAnswer {
		q := q
		q.Node = member.Metadata.Name
		a, err := describeAMQP.On(ctx, o.members, member.Number(), q)
		if err != nil {
			a.Why = err.Error()
		}
		a.Node = q.Node
		return a
	})
}
