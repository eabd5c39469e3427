package amqp

import (
	"context"
	"errors"
	"slices"
	"strings"

	goamqp "github.com/Azure/go-amqp"

	"weida/broker/connector/driver"
)

// These capabilities choose between Artemis's anycast and multicast routing. Without one, Artemis follows the address,
// and by default creates an unknown address as multicast. Such an address drops a message for which it has no queue.
const (
	capabilityQueue = "queue"
	capabilityTopic = "topic"
)

// The codes in Artemis's descriptions of errors whose condition does not name the cause.
const (
	artemisNoAddress       = "AMQ119002"
	artemisNoLogin         = "AMQ229031"
	artemisDeniedOnAddress = "AMQ229032"
	artemisDeniedOnQueue   = "AMQ229213"
)

func (c *connection) isArtemis() bool {
	return c.conn.Properties()["product"] == "apache-activemq-artemis"
}

// atArtemisAddress reports whether the link is to an address of Artemis, and not to one queue as ADDRESS::QUEUE.
func (c *connection) atArtemisAddress() bool {
	return c.isArtemis() && !strings.Contains(c.remote.terminus, "::")
}

func (r *remote) hasCapability(name string) bool { return slices.Contains(r.capabilities, name) }

// sourceCapabilities returns the capabilities of a source's link. They keep Artemis from giving it a subscription,
// which would end with the connection and take its messages along.
func (c *connection) sourceCapabilities() ([]string, error) {
	switch r := c.remote; {
	case c.atArtemisAddress() && r.hasCapability(capabilityTopic):
		return nil, &driver.Error{
			Reason: driver.Refused, Err: errors.New("a subscription to an Artemis topic loses its messages when it ends"),
			Advice: "remove topic from policy.capabilities, and " + adviceQueueOfTopic,
		}
	case c.atArtemisAddress() && !r.hasCapability(capabilityQueue):
		return append(slices.Clone(r.capabilities), capabilityQueue), nil
	default:
		return r.capabilities, nil
	}
}

const adviceQueueOfTopic = "write a durable queue of the multicast address in policy.source, as ADDRESS::QUEUE"

// checkArtemisTarget refuses a multicast address unless the spec asks for one.
//
// It attaches a browser without credit, with the capability queue. Artemis then creates an unknown address as anycast,
// if at all. A sender with that capability would add an anycast queue to a multicast address, and bypass subscribers.
func (c *connection) checkArtemisTarget(ctx context.Context) error {
	r := c.remote
	if !c.atArtemisAddress() || r.hasCapability(capabilityQueue) || r.hasCapability(capabilityTopic) {
		return nil
	}
	browser, err := c.session.NewReceiver(ctx, r.terminus, &goamqp.ReceiverOptions{
		Credit: -1, SourceCapabilities: []string{capabilityQueue}, SourceDistributionMode: goamqp.SourceDistributionModeCopy,
	})
	if err == nil {
		return browser.Close(ctx)
	}
	// Artemis checks the routing type first. A sink needs neither the permission nor an anycast queue to browse.
	e, ok := errors.AsType[*goamqp.Error](err)
	if ok && (e.Condition == goamqp.ErrCondUnauthorizedAccess || e.Condition == goamqp.ErrCondNotFound) {
		return nil
	}
	return err
}

// explainArtemis returns the reason and advice for an error that only its description explains, or else "".
func (r *remote) explainArtemis(e *goamqp.Error) (driver.Reason, string) {
	has := func(code string) bool { return strings.HasPrefix(e.Description, code) }
	isMulticast := e.Condition == goamqp.ErrCondIllegalState &&
		strings.HasSuffix(e.Description, "is not configured for queue support")
	switch {
	case has(artemisNoAddress):
		return r.explainCondition(goamqp.ErrCondNotFound)
	case has(artemisDeniedOnAddress) || has(artemisDeniedOnQueue):
		return r.explainCondition(goamqp.ErrCondUnauthorizedAccess)
	case has(artemisNoLogin):
		return driver.CredentialsWrong, adviceCredentials
	case isMulticast && r.source:
		return driver.Refused, adviceQueueOfTopic
	case isMulticast:
		return driver.Unroutable, "a multicast address drops the messages for which it has no queue; " +
			"write ADDRESS::QUEUE in policy.target, or allow that loss with topic in policy.capabilities"
	}
	return "", ""
}
