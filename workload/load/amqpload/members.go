package amqpload

import (
	"context"
	"crypto/tls"
	"net"
	"net/url"
	"strconv"
	"time"

	"github.com/Azure/go-amqp"
	"github.com/rabbitmq/amqp091-go"
)

const membersTimeout = 5 * time.Second

// Members returns the number of a quorum queue's members, or 0 if the broker does not tell it. AMQP 0-9-1 has no such
// request. From version 4.0 on, RabbitMQ answers one in AMQP 1.0 on the same port.
func Members(ctx context.Context, rawURL, queue string) int {
	const address = "/management"
	uri, err := amqp091.ParseURI(rawURL)
	if err != nil {
		return 0
	}
	socket, err := new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(uri.Host, strconv.Itoa(uri.Port)))
	if err != nil {
		return 0
	}
	// A broker with an alarm reads nothing, and the library would wait for ever for its answer to a close.
	ctx, cancel := context.WithTimeout(ctx, membersTimeout)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = socket.Close() }) // it may be closed already
	stream := socket
	if uri.Scheme == "amqps" {
		stream = tls.Client(socket, &tls.Config{ServerName: uri.Host})
	}
	conn, err := amqp.NewConn(ctx, stream, &amqp.ConnOptions{
		HostName: "vhost:" + uri.Vhost, SASLType: amqp.SASLTypePlain(uri.Username, uri.Password),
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
	// The receiver comes first, because its credit has to arrive before the request.
	receiver, err := session.NewReceiver(ctx, address, &amqp.ReceiverOptions{
		Name: "pair", TargetAddress: address, Properties: paired, RequestedSenderSettleMode: settled,
		SettlementMode: amqp.ReceiverSettleModeFirst.Ptr(), ExpiryPolicy: amqp.ExpiryPolicyLinkDetach,
	})
	if err != nil {
		return 0
	}
	sender, err := session.NewSender(ctx, address, &amqp.SenderOptions{
		Name: "pair", SourceAddress: address, Properties: paired, SettlementMode: settled,
		RequestedReceiverSettleMode: amqp.ReceiverSettleModeFirst.Ptr(), ExpiryPolicy: amqp.ExpiryPolicyLinkDetach,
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
