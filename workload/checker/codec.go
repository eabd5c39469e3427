package checker

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
)

// A line is one JSON object: t, client, event, then the event's own fields.

// events has an empty event of each type.
var events = []Event{
	new(Publish), new(Answer), new(Deliver), new(Settle), new(Settled), new(Purge), new(Purged), new(Change),
	new(Changed), new(Fault), new(FaultDone), new(Boot), new(Lost), new(Audit), new(Dump), new(Entry), new(DumpEnd),
	new(Healed), new(Health), new(Opened), new(Failure), new(Lookup), new(DataLoss), new(Recovered), new(Route),
	new(Routed), new(Bind), new(Bound),
}

// head is the start of every line.
type head struct {
	T      Time   `json:"t"`
	Client string `json:"client"`
	Event  string `json:"event"`
}

// appendLine encodes a line, with its newline.
func appendLine(dst []byte, l *Line) ([]byte, error) {
	first, err := json.Marshal(head{l.T, l.Client, l.Event.name()})
	if err != nil {
		return dst, err
	}
	rest, err := json.Marshal(l.Event)
	if err != nil {
		return dst, err
	}
	dst = append(dst, first[:len(first)-1]...)
	if len(rest) > len("{}") {
		dst = append(append(dst, ','), rest[1:]...)
	} else {
		dst = append(dst, '}')
	}
	return append(dst, '\n'), nil
}

// ParseLine reads what Line.String has written.
func ParseLine(b []byte) (l Line, err error) {
	var h head
	if err := json.Unmarshal(b, &h); err != nil {
		return l, err
	}
	i := slices.IndexFunc(events, func(e Event) bool { return e.name() == h.Event })
	if i < 0 {
		return l, fmt.Errorf("unknown event %q", h.Event)
	}
	l = Line{T: h.T, Client: h.Client, Event: reflect.New(reflect.TypeOf(events[i]).Elem()).Interface().(Event)}
	return l, json.Unmarshal(b, l.Event)
}

// String returns the line as it is stored.
func (l *Line) String() string {
	b, err := appendLine(nil, l)
	if err != nil {
		return err.Error()
	}
	return string(bytes.TrimSuffix(b, []byte("\n")))
}
