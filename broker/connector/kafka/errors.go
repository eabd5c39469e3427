package kafka

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"weida/broker/connector/driver"
)

var errIncomplete = errors.New("the broker's answer is incomplete")

func isOneOf(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}

// explain gives a failure its reason and advice. The action continues with "of topic NAME".
func (c *conn) explain(action string, err error) error {
	if errors.Is(err, context.Canceled) {
		return err
	}
	reason, advice := c.classify(err)
	if reason == driver.CredentialsWrong && errors.Is(err, io.EOF) {
		err = fmt.Errorf("the broker closed the connection during the SASL authentication: %w", err)
	}
	return &driver.Error{
		Reason: reason, Advice: advice, Err: fmt.Errorf("%s of topic %s: %w", action, c.topic, clause{err}),
	}
}

// clause is an error without the full stop that ends Kafka's descriptions, so that advice can follow it.
type clause struct{ error }

func (c clause) Error() string { return strings.TrimSuffix(c.error.Error(), ".") }

func (c clause) Unwrap() error { return c.error }

func (c *conn) classify(err error) (reason driver.Reason, advice string) {
	code, answered := errors.AsType[*kerr.Error](err)
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	op, _ := errors.AsType[*net.OpError](err)
	_, inflated := errors.AsType[*kgo.ErrDecompressTooLarge](err)
	switch {
	case inflated:
		return driver.Refused, "reset the offsets of the consumer group past that batch"
	case untrusted:
		return driver.CredentialsWrong, "check policy.caFile and the names in the brokers' certificates"
	case op != nil && op.Op == "remote error": // a TLS alert
		return driver.CredentialsWrong, "check policy.certFile and policy.keyFile"
	case isOneOf(err, kerr.SaslAuthenticationFailed, kerr.UnsupportedSaslMechanism, kerr.IllegalSaslState, errChallenge),
		!answered && c.saslClosed.Load():
		return driver.CredentialsWrong, "check policy.sasl, and policy.user with policy.passwordFile, or policy.tokenFile"
	case isOneOf(err, kerr.TopicAuthorizationFailed, kerr.GroupAuthorizationFailed, kerr.ClusterAuthorizationFailed):
		if c.source {
			return driver.PermissionMissing, "allow the user Read on the topic and on the consumer group"
		}
		return driver.PermissionMissing, "allow the user Write on the topic, and before Kafka 2.8 IdempotentWrite"
	case isOneOf(err, kerr.UnknownTopicOrPartition, kerr.UnknownTopicID):
		return driver.NotFound, "create the topic, or correct policy.topic"
	case isOneOf(err, kerr.NotEnoughReplicas, kerr.NotEnoughReplicasAfterAppend, kerr.OffsetNotAvailable):
		return driver.Refused, "the topic needs as many replicas in sync as its min.insync.replicas"
	case isOneOf(err, kerr.UnknownMemberID, kerr.IllegalGeneration, kerr.RebalanceInProgress):
		return driver.Refused, "other consumers use the group; stop them, or change policy.group"
	case answered && (!code.Retriable || code == kerr.CorruptMessage):
		return driver.Refused, "see the log of the Kafka broker"
	}
	return driver.Unreachable, "check spec.address, whether it needs kafkas://, and that the leader of every partition " +
		"is running and reachable at its advertised address"
}

// explainMissingSASL recognizes a broker that closed the connection because the client did not authenticate. franz-go
// exports that distinction only in the text. A controller's port closes the connection in the same way.
func explainMissingSASL(err error) error {
	if eof, ok := errors.AsType[*kgo.ErrFirstReadEOF](err); ok && strings.Contains(eof.Error(), "SASL") {
		return &driver.Error{
			Reason: driver.CredentialsWrong, Err: eof,
			Advice: "if the broker needs SASL, set policy.user and policy.passwordFile, or policy.tokenFile; otherwise " +
				"check that spec.address has a broker's port, and not the controller's",
		}
	}
	return err
}
