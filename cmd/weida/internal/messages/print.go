package messages

import (
	"bufio"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"weida/broker/api/wording"
	"weida/broker/client"
	"weida/broker/wire"
	"weida/cmd/weida/internal/terminal"
	"weida/internal/lists"
)

// write outputs one delivery as a body, a JSON object or a file.
func write(d *client.Delivery, out *bufio.Writer, dir *outDir, asJSON bool) error {
	if !asJSON {
		if err := writeNote(d, out, os.Stderr); err != nil {
			return err
		}
	}
	switch {
	case dir != nil:
		return writeFile(d, dir, out, asJSON)
	case asJSON:
		return writeJSON(d, out, true)
	}
	if err := writeBody(out, bodyReader{d}); err != nil {
		return err
	}
	return out.WriteByte('\n')
}

var outputIsTerminal = sync.OnceValue(func() bool { return terminal.Is(os.Stdout) })

// writeBody copies a body to standard output. A file or a pipe gets it unchanged.
func writeBody(out *bufio.Writer, body io.Reader) error {
	if outputIsTerminal() {
		return wording.CopyVisible(out, body)
	}
	_, err := io.Copy(out, body)
	return err
}

// endDamaged completes what write has begun for a message whose body is damaged, so that further messages can follow.
func endDamaged(d *client.Delivery, why *wire.Error, out *bufio.Writer, dir *outDir, asJSON bool) error {
	switch {
	case !asJSON && dir != nil:
		return nil
	case !asJSON:
		if out.Flush() != nil { // a Writer that copies directly keeps the reader's error as its own
			out.Reset(os.Stdout)
		}
		return out.WriteByte('\n')
	case dir == nil:
		fmt.Fprint(out, `"`) // write has stopped inside the body
	default:
		if err := beginJSON(d, out); err != nil {
			return err
		}
	}
	_, err := fmt.Fprintf(out, `,"bodyError":%s}`+"\n", quoteJSON(why.Error()))
	return err
}

func quoteJSON(text string) []byte {
	quoted, _ := json.Marshal(text) // every string has an encoding
	return wording.PrintableJSON(quoted)
}

func writeFile(d *client.Delivery, dir *outDir, out *bufio.Writer, asJSON bool) error {
	path, err := dir.store(d.Offset, bodyReader{d})
	if err != nil {
		return err
	}
	if asJSON {
		return writeJSON(d, out, false)
	}
	_, err = fmt.Fprintf(out, "%s/%d  %d bytes · attempt %d · %s\n", wording.Printable(d.Queue), d.Offset, d.Length,
		d.Attempt, path)
	return err
}

// beginJSON prints a message's object without its body, and leaves it open.
func beginJSON(d *client.Delivery, out *bufio.Writer) error {
	fmt.Fprintf(out, `{"queue":%s,"offset":%d,"attempt":%d,"term":%d,"producer":%s,"seq":%d,"length":%d,"digest":"%x"`,
		quoteJSON(d.Queue), d.Offset, d.Attempt, d.Term, quoteJSON(d.Producer), d.Seq, d.Length, d.Digest)
	return writeAttributes(d, out)
}

// writeJSON prints one object; the body is encoded as it arrives, so memory does not grow with it.
func writeJSON(d *client.Delivery, out *bufio.Writer, body bool) error {
	if err := beginJSON(d, out); err != nil {
		return err
	}
	if body {
		if err := writeBodyField(bodyReader{d}, out); err != nil {
			return err
		}
	}
	_, err := out.WriteString("}\n") // out keeps the first error of any write
	return err
}

// writeBodyField adds a body to an open JSON object. After an error, its string is open too.
func writeBodyField(body io.Reader, out *bufio.Writer) error {
	fmt.Fprint(out, `,"body":"`)
	enc := base64.NewEncoder(base64.StdEncoding, out)
	if _, err := io.Copy(enc, body); err != nil {
		return err
	}
	_ = enc.Close() // it only writes to out
	return out.WriteByte('"')
}

// writeNote prints a message's headers and state to stderr, if it has any. Standard output keeps only the bodies. It is
// flushed first, so that the two stay in order where they go to the same place.
func writeNote(d *client.Delivery, out *bufio.Writer, stderr io.Writer) error {
	var parts []string
	if s := d.State; s != nil {
		if s.Dead != "" {
			parts = append(parts, "dead ("+wording.Printable(s.Dead)+")")
		}
		if s.Delay > 0 {
			parts = append(parts, "delayed for "+remaining(s.Delay))
		}
		if s.TTL == time.Millisecond && s.Dead == "" { // what is left of one that has ended
			parts = append(parts, "expired")
		} else if s.TTL > 0 && s.Dead == "" {
			parts = append(parts, "expires in "+remaining(s.TTL))
		}
	}
	if d.Details != nil && d.Attempt > 1 {
		parts = append(parts, fmt.Sprintf("delivered %d times", d.Attempt))
	}
	headers := client.ExpandHeaders(d.Headers).With(wire.HeaderAMQPProperties, "").With(wire.HeaderAMQPExpanded, "")
	if len(headers) > 0 {
		words := lists.Map(headers, func(h wire.Header) string { return h.Key + "=" + wording.Word(h.Value) })
		parts = append(parts, strings.Join(words, " "))
	}
	if parts = append(parts, detailsText(d.Details)...); len(parts) == 0 {
		return nil
	}
	if err := out.Flush(); err != nil {
		return err
	}
	fmt.Fprintf(stderr, "%s/%d  %s\n", wording.Printable(d.Queue), d.Offset, strings.Join(parts, " · "))
	return nil
}

// detailsText describes the age of a message, its holder and its last error. x may be nil.
func detailsText(x *client.Details) (parts []string) {
	if x == nil {
		return nil
	}
	parts = append(parts, fmt.Sprint("age ", x.Age.Truncate(time.Second)))
	if x.Held {
		held := fmt.Sprint("held for ", x.HeldFor.Truncate(time.Second))
		for _, name := range [][2]string{{" by ", x.Subscription}, {" of client ", x.Client}, {" from ", x.From}} {
			if name[1] != "" {
				held += name[0] + wording.Word(name[1])
			}
		}
		parts = append(parts, held)
	}
	if x.Error != "" {
		parts = append(parts, "last error "+wording.Word(x.Error))
	}
	return parts
}

// remaining formats a time that is running out, in whole seconds.
func remaining(d time.Duration) string { return max(d.Round(time.Second), time.Second).String() }

// attributes are the JSON fields of a message's headers and state.
type attributes struct {
	Headers       map[string]string `json:"headers,omitempty"`
	HeadersBase64 map[string][]byte `json:"headersBase64,omitempty"` // those whose values are not UTF-8
	Priority      uint8             `json:"priority,omitempty"`
	Group         string            `json:"group,omitempty"`
	Exchange      string            `json:"exchange,omitempty"`
	RoutingKey    string            `json:"routingKey,omitempty"`
	DelaySeconds  float64           `json:"delaySeconds,omitempty"`
	TTLSeconds    float64           `json:"ttlSeconds,omitempty"`
	Dead          string            `json:"dead,omitempty"`
	AgeSeconds    float64           `json:"ageSeconds,omitempty"`
	LastError     string            `json:"lastError,omitempty"`
	Holder        *holder           `json:"holder,omitempty"`
}

// holder is the JSON form of the consumer that has a message.
type holder struct {
	HeldSeconds  float64 `json:"heldSeconds"`
	Subscription string  `json:"subscription,omitempty"`
	Client       string  `json:"client,omitempty"`
	From         string  `json:"from,omitempty"`
}

// writeAttributes adds a message's attributes to an open JSON object, if it has any.
func writeAttributes(d *client.Delivery, out *bufio.Writer) error {
	if len(d.Headers) == 0 && d.State == nil {
		return nil
	}
	a := attributes{Headers: make(map[string]string), HeadersBase64: make(map[string][]byte)}
	a.Priority, a.Group, a.Exchange, a.RoutingKey = d.Priority(), d.Group(), d.Exchange(), d.RoutingKey()
	for _, h := range client.ExpandHeaders(d.Headers) {
		if utf8.ValidString(h.Value) {
			a.Headers[h.Key] = h.Value
		} else {
			a.HeadersBase64[h.Key] = []byte(h.Value)
		}
	}
	if s := d.State; s != nil {
		a.DelaySeconds, a.TTLSeconds, a.Dead = s.Delay.Seconds(), s.TTL.Seconds(), s.Dead
	}
	if x := d.Details; x != nil {
		if a.AgeSeconds, a.LastError = x.Age.Seconds(), x.Error; x.Held {
			a.Holder = &holder{x.HeldFor.Seconds(), x.Subscription, x.Client, x.From}
		}
	}
	object, err := json.Marshal(a)
	if err != nil || string(object) == "{}" {
		return err
	}
	object[0] = ','
	_, err = out.Write(wording.PrintableJSON(object[:len(object)-1]))
	return err
}
