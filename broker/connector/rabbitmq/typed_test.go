package rabbitmq

import (
	"maps"
	"reflect"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"weida/broker/client"
	"weida/broker/connector/driver"
	"weida/broker/wire"
)

func typedTable() amqp.Table {
	return amqp.Table{
		"task": "add", "Retries": int32(-1), "eta": nil, "timelimit": []any{nil, int64(1 << 40)}, "raw": []byte{0xff},
		"stamps": amqp.Table{"ok": true, "at": time.Unix(1_700_000_000, 0), "none": []any{}},
		"sizes":  []any{int8(-1), uint8(2), int16(-3), float32(0.5), 0.25, amqp.Decimal{Scale: 2, Value: -5}},
	}
}

func TestTypesOfHeadersSurviveSourceAndSink(t *testing.T) {
	t.Parallel()
	want := typedTable()
	m := received(&amqp.Delivery{Headers: maps.Clone(want), MessageId: "id"})
	_, p, err := new(remote).publishing(driver.Sent{Message: m.Message})
	if err != nil || !reflect.DeepEqual(p.Headers, want) {
		t.Errorf("got %#v, %v", p.Headers, err)
	}
}

// The listener decodes the stored properties with another codec, which ExpandHeaders uses too.
func TestStoredTypesAreValidProperties(t *testing.T) {
	t.Parallel()
	h := client.ExpandHeaders(withTypes(nil, typedTable()))
	if h.Get("retries") != "-1" || h.Get("sizes") != "[-1,2,-3,0.5,0.25,-0.05]" {
		t.Errorf("the text form is %q", h)
	}
}

func TestStoredTypesCannotSteerOrBreakASink(t *testing.T) {
	t.Parallel()
	stored := withTypes(nil, amqp.Table{"CC": []any{"other"}, "n": int32(1)}).Get(wire.HeaderAMQPProperties)
	for size := range len(stored) + 1 {
		h := wire.Headers{{Key: "n", Value: "1"}, {Key: wire.HeaderAMQPProperties, Value: stored[:size]}}
		_, p, err := new(remote).publishing(driver.Sent{Message: driver.Message{Headers: client.ExpandHeaders(h)}})
		if err != nil || p.Headers["CC"] != nil || p.Headers["n"] == nil || p.Headers.Validate() != nil {
			t.Errorf("with %d bytes: %#v, %v", size, p.Headers, err)
		}
	}
}
