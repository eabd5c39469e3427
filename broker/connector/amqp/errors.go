package amqp

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"

	goamqp "github.com/Azure/go-amqp"

	"weida/broker/connector/driver"
)

const adviceCredentials = "check policy.user and the credential files"

// explain gives an error of the connection or the link its reason and advice.
func (r *remote) explain(err error) error {
	var (
		known       *driver.Error
		condition   *goamqp.Error
		certificate *tls.CertificateVerificationError
		network     *net.OpError
		link        *goamqp.LinkError
	)
	failure := &driver.Error{Reason: driver.CredentialsWrong, Err: err}
	switch text := err.Error(); {
	case errors.Is(err, context.Canceled) || errors.As(err, &known):
		return err
	case errors.As(err, &condition):
		failure.Err = conditionError(condition)
		if failure.Reason, failure.Advice = r.explainArtemis(condition); failure.Reason == "" {
			failure.Reason, failure.Advice = r.explainCondition(condition.Condition)
		}
	case errors.As(err, &certificate):
		failure.Advice = "set policy.caFile to the broker's CA, and use a host name that its certificate has"
	case errors.As(err, &network) && network.Op == "remote error" || strings.Contains(text, "remote error: tls:"):
		failure.Advice = "check policy.certFile and policy.keyFile"
	// go-amqp has no error types for SASL.
	case strings.Contains(text, "no supported auth mechanism"):
		failure.Advice = "choose a mechanism of the broker with policy.sasl, and give its credentials"
	case strings.Contains(text, "auth failed"):
		failure.Err = errors.New("the broker refused the SASL credentials")
		failure.Advice = adviceCredentials
	case errors.As(err, &link):
		failure.Reason, failure.Advice = driver.Refused, "see the broker's log"
	default:
		failure.Reason = driver.Unreachable
		failure.Advice = "check that an AMQP 1.0 broker listens at spec.address, with TLS only for amqps://"
		if r.vhost != "" {
			failure.Advice += ", and that the user has access to the virtual host"
		}
	}
	return failure
}

// explainAttach is explain for the attach of a link, before which the broker has answered.
func (r *remote) explainAttach(err error) error {
	if !errors.Is(err, context.DeadlineExceeded) {
		return r.explain(err)
	}
	return &driver.Error{
		Reason: driver.Unreachable, Err: errors.New("the broker did not attach the link in time"),
		Advice: "check that the queue is available; a replicated one needs a leader",
	}
}

func (r *remote) explainCondition(condition goamqp.ErrCond) (driver.Reason, string) {
	switch condition {
	case goamqp.ErrCondNotFound, goamqp.ErrCondResourceDeleted:
		return driver.NotFound, "create it on the broker, or correct policy." + r.terminusKey()
	case goamqp.ErrCondUnauthorizedAccess:
		return driver.PermissionMissing, "give the user this permission on the broker"
	case goamqp.ErrCondConnectionForced:
		return driver.Unreachable, "check that the broker is running"
	case goamqp.ErrCondConnectionRedirect, goamqp.ErrCondLinkRedirect:
		return driver.Refused, "the connector follows no redirect; write the new address in the spec"
	}
	return driver.Refused, "see the broker's log"
}

// conditionError returns the broker's error without its info map. The texts are the broker's, so they are quoted.
func conditionError(e *goamqp.Error) error {
	return fmt.Errorf("the broker answered %.80q: %.300q", string(e.Condition), e.Description)
}

// outcomeError returns nil only for the outcome accepted.
func (r *remote) outcomeError(state goamqp.DeliveryState) error {
	failure := &driver.Error{Reason: driver.Refused, Advice: "check the limits of the target, and see the broker's log"}
	switch state := state.(type) {
	case *goamqp.StateAccepted:
		return nil
	case *goamqp.StateReleased:
		failure.Reason, failure.Err = driver.Unroutable, errors.New("the broker released a message")
		failure.Advice = "check that policy.target leads to a queue"
	case *goamqp.StateModified:
		failure.Err = errors.New("the broker returned a message with the outcome modified")
	case *goamqp.StateRejected:
		failure.Err = errors.New("the broker rejected a message")
		if state.Error == nil {
			break
		}
		failure.Err = fmt.Errorf("a message was rejected: %w", conditionError(state.Error))
		// A broker also rejects when its queue is full. Only these conditions blame the message.
		switch state.Error.Condition {
		case goamqp.ErrCondDecodeError, goamqp.ErrCondInvalidField, goamqp.ErrCondMessageSizeExceeded:
			return &driver.UnfitError{Err: failure.Err}
		case goamqp.ErrCondPreconditionFailed:
			failure.Advice = `if the target cannot store durable messages, set policy.durable to "false"`
		case goamqp.ErrCondUnauthorizedAccess, goamqp.ErrCondNotFound:
			failure.Reason, failure.Advice = r.explainCondition(state.Error.Condition)
		default:
			if reason, advice := r.explainArtemis(state.Error); reason != "" {
				failure.Reason, failure.Advice = reason, advice
			}
		}
	default:
		failure.Err = errors.New("the broker settled a message without an outcome")
	}
	return failure
}
