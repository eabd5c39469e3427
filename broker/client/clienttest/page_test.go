//go:build full

package clienttest_test

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"weida/broker/endpoint"
	"weida/broker/queue"
)

// The protocol page has the same connection limits as the code. Package wire tests its frames.
func TestPageHasTheNumbers(t *testing.T) {
	text, err := os.ReadFile("../../../docs/internals/client-protocol.md")
	must(t, err)
	page := strings.Join(strings.Fields(string(text)), " ") // however it is wrapped
	for _, says := range []string{
		"ALPN `" + endpoint.ALPNMessaging + "`",
		"`" + endpoint.ALPNChannels + "`, which adds [channels]",
		"or `" + endpoint.ALPNLargeHeaders + "`",
		fmt.Sprintf("| %d bidirectional, %d unidirectional |", endpoint.StreamsMax, endpoint.BodyStreamsMax),
		fmt.Sprintf("| %d unidirectional, none bidirectional |", endpoint.BodyStreamsMax),
		fmt.Sprintf("| ends after %v; %v |", endpoint.HandshakeIdle, endpoint.IdleMax),
		fmt.Sprintf("| %d or more above `low` |", queue.SequencesMax),
		fmt.Sprintf("more than %d that are not settled", queue.RaisedUnsettledMax),
	} {
		if !strings.Contains(page, says) {
			t.Errorf("the page does not say %q", says)
		}
	}
}
