package operations

import (
	"context"
	"slices"

	"weida/broker/api/status"
	"weida/broker/control"
)

// readClientUses takes the name of a client, or "" for all.
var readClientUses = nodeFunc("clientUses",
	func(o *Node, _ context.Context, client string) ([]status.ClientUse, error) {
		isOther := func(u status.ClientUse) bool { return client != "" && u.Client != client }
		return slices.DeleteFunc(o.OwnClientUses(), isOther), nil
	})

// OwnClientUses implements admin.Node.
func (o *Node) OwnClientUses() []status.ClientUse { return o.c.Limits.Uses() }

// ClientUses implements admin.Node.
func (o *Node) ClientUses(ctx context.Context, client string) (list status.ClientUseList) {
	ctx, cancel := context.WithTimeout(ctx, amqpAskTimeout)
	defer cancel()
	answers := askAll(o.Nodes(), func(member *control.Node) status.ClientUseList {
		uses, err := readClientUses.on(ctx, o, member.Number(), client)
		if err != nil {
			return status.ClientUseList{Silent: []string{member.Metadata.Name}}
		}
		for i := range uses {
			uses[i].Node = member.Metadata.Name
		}
		return status.ClientUseList{Items: uses}
	})
	for _, a := range answers {
		list.Items, list.Silent = append(list.Items, a.Items...), append(list.Silent, a.Silent...)
	}
	return list
}
