//go:build full

package messages

import (
	"bufio"
	"io"
	"strings"
	"testing"

	"weida/broker/client"
	"weida/broker/wire"
)

func TestPropertiesOfAnAMQPPublisherArePrintedAsText(t *testing.T) {
	t.Parallel()
	const properties = "\x24\x00" + "\x00\x00\x00\x04\x01nb\x07" + "\x02c1" // the header n, and correlation-id
	d := &client.Delivery{Queue: "q", Headers: wire.Headers{{Key: wire.HeaderAMQPProperties, Value: properties}}}
	var note, object strings.Builder
	err := writeNote(d, bufio.NewWriter(io.Discard), &note)
	if err != nil || note.String() != "q/0  correlation-id=c1 n=7\n" {
		t.Errorf("the note is %q, %v", &note, err)
	}
	out := bufio.NewWriter(&object)
	if err := writeAttributes(d, out); err != nil || out.Flush() != nil || !strings.Contains(object.String(), `"n":"7"`) {
		t.Errorf("the attributes are %s, %v", &object, err)
	}
}
