package properties_test

import (
	"strconv"
	"testing"

	"weida/broker/wire"
	"weida/broker/wire/amqp/frame"
	"weida/broker/wire/amqp/properties"
)

func TestEveryHeaderCanBeFound(t *testing.T) {
	t.Parallel()
	var p frame.Properties
	for i := range 200 {
		p.Headers = p.Headers.With("H"+strconv.Itoa(i), frame.String(strconv.Itoa(i)))
	}
	_, h := store(p)
	wanted := wire.Headers{{Key: "h0", Value: "0"}, {Key: "H70", Value: "70"}, {Key: "h199", Value: "199"}}
	if !properties.HasAll(h, wanted) {
		t.Errorf("%v is not found", wanted)
	}
	if properties.HasAll(h, append(wanted, wire.Header{Key: "h71", Value: "70"})) {
		t.Error("another value matches")
	}
}
