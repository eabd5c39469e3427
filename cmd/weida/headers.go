package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"time"
	"unicode/utf8"

	"weida/broker/client"
	"weida/broker/wire"
)

// delayMax is the longest delay or time to live of a message.
const delayMax = wire.DurationMax * time.Millisecond

// checkDuration refuses a delay or a time to live that no message can have. unchanged ends the error.
func checkDuration(flag string, d time.Duration, unchanged string) error {
	if d < 0 || d > delayMax {
		return fmt.Errorf("--%s %v: must be between 0s and 8760h (365 days); %s", flag, d, unchanged)
	}
	return nil
}

// parseHeaders reads the values of --header. Headers that no node would take are refused with a *wire.Error.
func parseHeaders(flags []string) (headers wire.Headers, _ error) {
	for _, flag := range flags {
		key, value, found := strings.Cut(flag, "=")
		if !found {
			return nil, fmt.Errorf("--header %.80q is not of the form KEY=VALUE; nothing was sent", flag)
		}
		headers = append(headers, wire.Header{Key: key, Value: value})
	}
	headers = headers.Lower()
	return headers, headers.Validate()
}

// writeNote prints a message's headers and state to stderr, if it has any. Standard output keeps only the bodies. It is
// flushed first, so that the two stay in order where they go to the same place.
func writeNote(d *client.Delivery, out *bufio.Writer, stderr io.Writer) error {
	var parts []string
	if s := d.State; s != nil {
		if s.Dead != "" {
			parts = append(parts, "dead ("+printable(s.Dead)+")")
		}
		if s.Delay > 0 {
			parts = append(parts, "delayed for "+remaining(s.Delay))
		}
		if s.TTL > 0 && s.Dead == "" {
			parts = append(parts, "expires in "+remaining(s.TTL))
		}
	}
	if len(d.Headers) > 0 {
		words := make([]string, len(d.Headers))
		for i, h := range d.Headers {
			words[i] = h.Key + "=" + printableWord(h.Value)
		}
		parts = append(parts, strings.Join(words, " "))
	}
	if len(parts) == 0 {
		return nil
	}
	if err := out.Flush(); err != nil {
		return err
	}
	fmt.Fprintf(stderr, "%s/%d  %s\n", d.Queue, d.Offset, strings.Join(parts, " · "))
	return nil
}

// remaining formats a time that is running out, in whole seconds.
func remaining(d time.Duration) string { return max(d.Round(time.Second), time.Second).String() }

// attributes are the JSON fields of a message's headers and state.
type attributes struct {
	Headers       map[string]string `json:"headers,omitempty"`
	HeadersBase64 map[string][]byte `json:"headersBase64,omitempty"` // those whose values are not UTF-8
	DelaySeconds  float64           `json:"delaySeconds,omitempty"`
	TTLSeconds    float64           `json:"ttlSeconds,omitempty"`
	Dead          string            `json:"dead,omitempty"`
}

// writeAttributes adds a message's attributes to an open JSON object, if it has any.
func writeAttributes(d *client.Delivery, out *bufio.Writer) error {
	if len(d.Headers) == 0 && (d.State == nil || *d.State == client.State{}) {
		return nil
	}
	a := attributes{Headers: make(map[string]string), HeadersBase64: make(map[string][]byte)}
	for _, h := range d.Headers {
		if utf8.ValidString(h.Value) {
			a.Headers[h.Key] = h.Value
		} else {
			a.HeadersBase64[h.Key] = []byte(h.Value)
		}
	}
	if s := d.State; s != nil {
		a.DelaySeconds, a.TTLSeconds, a.Dead = s.Delay.Seconds(), s.TTL.Seconds(), s.Dead
	}
	object, err := json.Marshal(a)
	if err != nil {
		return err
	}
	object[0] = ','
	_, err = out.Write(object[:len(object)-1])
	return err
}
