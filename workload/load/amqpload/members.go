package amqpload

import (
	"context"
	"crypto/tls"
	"net/url"

	"github.com/Azure/go-amqp"
	"github.com/rabbitmq/amqp091-go"
)

// Members returns the number of a quorum queue's members, or 0 if the broker does not tell it. AMQP 0-9-1 has no such
// request. From version 4.0 on, RabbitMQ answers one in AMQP 1.0 on the same port.
func Members(ctx context.Context, rawURL, queue string) int {
	const address = "/management"
	uri, err := amqp091.ParseURI(rawURL)
	if err != nil {
		return 0
	}
	conn, err := amqp.Dial(ctx, rawURL, &amqp.ConnOptions{
		HostName: "vhost:" + uri.Vhost, SASLType: amqp.SASLTypePlain(uri.Username, uri.Password),
		TLSConfig: &tls.Config{ServerName: uri.Host},
	})
	if err != nil {
		return 0
	}
	defer func() { _ = conn.Close() }() // it has only read
	session, err := conn.NewSession(ctx, nil)
	if err != nil {
		return 0
	}
	paired, settled := map[string]any{"paired": true}, amqp.SenderSettleModeSettled.Ptr()
	sender, err := session.NewSender(ctx, address, &amqp.SenderOptions{
		Name: "pair", SourceAddress: address, Properties: paired, SettlementMode: settled,
		RequestedReceiverSettleMode: amqp.ReceiverSettleModeFirst.Ptr(), ExpiryPolicy: amqp.ExpiryPolicyLinkDetach,
	})
	if err != nil {
		return 0
	}
	receiver, err := session.NewReceiver(ctx, address, &amqp.ReceiverOptions{
		Name: "pair", TargetAddress: address, Properties: paired, RequestedSenderSettleMode: settled,
		SettlementMode: amqp.ReceiverSettleModeFirst.Ptr(), ExpiryPolicy: amqp.ExpiryPolicyLinkDetach,
	})
	request := &amqp.Message{Value: amqp.Null{}, Properties: &amqp.MessageProperties{
		MessageID: "members", Subject: new("GET"), To: new("/queues/" + url.PathEscape(queue)), ReplyTo: new("$me"),
	}}
	if err != nil || sender.Send(ctx, request, nil) != nil {
		return 0
	}
	reply, err := receiver.Receive(ctx, nil)
	if err != nil {
		return 0
	}
	facts, _ := reply.Value.(map[string]any)
	members, _ := facts["replicas"].([]string)
	return len(members)
}
