package amqp

import (
	"bytes"
	"strings"
	"testing"

	goamqp "github.com/Azure/go-amqp"

	"weida/broker/connector/driver"
)

// The test names each link by what its attach frame contains. The refusals are those of Artemis 2.55.
func TestArtemisLinks(t *testing.T) {
	t.Parallel()
	const artemis, source, sink = "apache-activemq-artemis", true, false
	var (
		multicast   = condition(goamqp.ErrCondIllegalState, "Address a is not configured for queue support")
		mayNotRead  = condition(goamqp.ErrCondUnauthorizedAccess, "AMQ119015: not authorized to create consumer")
		mayNotMake  = condition(goamqp.ErrCondInternalError, "AMQ229032: User: u does not have permission='CREATE_ADDRESS'")
		noQueue     = condition(goamqp.ErrCondNotFound, "AMQ119010: source address does not exist")
		noLogin     = condition(goamqp.ErrCondUnauthorizedAccess, "AMQ229031: Unable to validate user")
		unavailable = condition(goamqp.ErrCondInternalError, "the broker is stopping")
	)
	for name, c := range map[string]struct {
		product               string
		source                bool
		address, capabilities string
		refusal               []byte // of the first link
		links                 string
		want                  driver.Reason
		text                  string // of the error or the basis
	}{
		"source":              {artemis, source, "a", "", nil, "[queue]", "ok", ""},
		"source, other":       {"other", source, "a", "", nil, "[]", "ok", ""},
		"source, one queue":   {artemis, source, "a::q", "", nil, "[]", "ok", ""},
		"source, multicast":   {artemis, source, "a", "", multicast, "[queue]", driver.Refused, "ADDRESS::QUEUE"},
		"source, topic":       {artemis, source, "a", "topic", nil, "", driver.Refused, "policy.capabilities"},
		"source, no login":    {artemis, source, "a", "", noLogin, "[queue]", driver.CredentialsWrong, "policy.user"},
		"sink":                {artemis, sink, "a", "", nil, "[copy queue][]", "ok", ""},
		"sink, other":         {"other", sink, "a", "", nil, "[]", "ok", ""},
		"sink, one queue":     {artemis, sink, "a::q", "", nil, "[]", "ok", ""},
		"sink, queue":         {artemis, sink, "a", "queue", nil, "[queue]", "ok", ""},
		"sink, topic":         {artemis, sink, "a", "topic", nil, "[topic]", "ok", "no queue"},
		"sink, multicast":     {artemis, sink, "a", "", multicast, "[copy queue]", driver.Unroutable, "multicast"},
		"sink, may only send": {artemis, sink, "a", "", mayNotRead, "[copy queue][]", "ok", ""},
		"sink, both types":    {artemis, sink, "a", "", noQueue, "[copy queue][]", "ok", ""},
		"sink, no answer":     {artemis, sink, "a", "", unavailable, "[copy queue]", driver.Refused, "stopping"},
		"sink, may not make":  {artemis, sink, "a", "queue", mayNotMake, "[queue]", driver.PermissionMissing, "CREATE"},
	} {
		t.Run(name, func(t *testing.T) {
			attaches := make(chan []byte, 8)
			b := startBroker(t, &mockBroker{product: c.product, refuse: func(attach []byte) []byte {
				if attaches <- attach; len(attaches) > 1 {
					return nil
				}
				return c.refusal
			}})
			policy := map[string]string{map[bool]string{source: "source", sink: "target"}[c.source]: c.address}
			if c.capabilities != "" {
				policy["capabilities"] = c.capabilities
			}
			text, err := basisOrError(t, b.remote(c.source, policy), c.source)
			if verdict(err) != c.want || !strings.Contains(text, c.text) {
				t.Errorf("got %s (%s), want %s with %q", verdict(err), text, c.want, c.text)
			}
			var links strings.Builder
			for len(attaches) > 0 {
				attach, words := <-attaches, []string{}
				for _, word := range []string{"copy", "queue", "topic"} {
					if bytes.Contains(attach, symbol(word)[1:]) { // an array has one format code for all symbols
						words = append(words, word)
					}
				}
				links.WriteString("[" + strings.Join(words, " ") + "]")
			}
			if links.String() != c.links {
				t.Errorf("the links are %q, want %q", links.String(), c.links)
			}
		})
	}
}

// basisOrError opens and closes a source or a sink.
func basisOrError(t *testing.T, r driver.Remote, source bool) (text string, err error) {
	var opened interface {
		Guarantee() driver.Guarantee
		Close() error
	}
	if source {
		opened, err = r.OpenSource(deadline(t), options())
	} else {
		opened, err = r.OpenSink(deadline(t), options())
	}
	if err != nil {
		return err.Error(), err
	}
	return opened.Guarantee().Basis, opened.Close()
}
