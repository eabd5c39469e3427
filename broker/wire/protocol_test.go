package wire_test

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"maps"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/quic-go/quic-go/quicvarint"

	"weida/broker/wire"
)

// field is a field of a frame on the protocol's page.
type field struct {
	name, encoding string
	bound          uint64 // of text and bytes
}

// described is a frame as the page has it.
type described struct {
	number wire.Type
	name   string
	fields []field
}

var (
	frameRow     = regexp.MustCompile(`(?m)^\| (\d+) ([A-Z_]+) \| (?:client|node|both) \|([^|]*)\|`)
	fieldsRow    = regexp.MustCompile("(?m)^\\| (`[^|]+`) \\| ([^|]+) \\|$")
	fieldInRow   = regexp.MustCompile("`([a-z_]+)`(?: \\(([^)]+)\\))?")
	encodingsRow = regexp.MustCompile(`(?m)^\| ([a-z]+) \|`)
)

// protocolPage returns the page, and its frames with the encodings that the page's rules give their fields.
func protocolPage(t *testing.T) (text string, frames []described) {
	t.Helper()
	b, err := os.ReadFile("../../docs/internals/client-protocol.md")
	if err != nil {
		t.Fatal(err)
	}
	text = string(b)
	table := func(head string) string {
		_, rows, _ := strings.Cut(text, "\n"+head+"\n")
		rows, _, _ = strings.Cut(rows, "\n\n")
		return rows
	}
	byName := make(map[string]string)
	for _, m := range encodingsRow.FindAllStringSubmatch(table("| encoding | bytes |"), -1) {
		byName[m[1]] = m[1]
	}
	for _, m := range fieldsRow.FindAllStringSubmatch(table("| fields | encoding |"), -1) {
		for _, f := range fieldInRow.FindAllStringSubmatch(m[1], -1) {
			byName[f[1]] = m[2]
		}
	}
	for _, m := range frameRow.FindAllStringSubmatch(text, -1) {
		d := described{number: wire.Type(atoi(t, m[1])), name: m[2]}
		for _, f := range fieldInRow.FindAllStringSubmatch(m[3], -1) {
			encoding, bound, _ := strings.Cut(cmp.Or(f[2], byName[f[1]], "number"), " ≤ ")
			d.fields = append(d.fields, field{f[1], encoding, atoi(t, cmp.Or(bound, "0"))})
		}
		frames = append(frames, d)
	}
	return text, frames
}

func atoi(t *testing.T, s string) uint64 {
	t.Helper()
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// The page names every frame with its number, in order, and the golden file has the vectors that it promises.
func TestPageHasEveryFrame(t *testing.T) {
	text, frames := protocolPage(t)
	if len(frames) != len(allTypes) {
		t.Fatalf("the page has %d frames, and the code %d", len(frames), len(allTypes))
	}
	for i, f := range frames {
		if f.number != allTypes[i] || f.name != f.number.String() {
			t.Errorf("frame %d of the page is %d %s; the code calls it %v", i+1, f.number, f.name, f.number)
		}
	}
	golden, err := os.ReadFile("testdata/golden.txt")
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range samples {
		if line := fmt.Sprintf("%s: %x\n", s.name, wire.Append(nil, s.frame)); !strings.Contains(string(golden), line) {
			t.Errorf("testdata/golden.txt lacks %s", line)
		}
	}
	if !strings.Contains(text, "`broker/wire/testdata/golden.txt`") {
		t.Error("the page does not name the file of the vectors")
	}
}

// The bounds of the page are those of the code.
func TestPageHasTheBounds(t *testing.T) {
	text, _ := protocolPage(t)
	for _, row := range []string{
		fmt.Sprintf("| body inside a frame | %d |", wire.InlineMax),
		fmt.Sprintf("| queue name | %d |", wire.QueueMax),
		fmt.Sprintf("| producer id, subscription id | %d |", wire.IDMax),
		fmt.Sprintf("| headers | %d |", wire.HeadersMax),
		fmt.Sprintf("| key of a header | %d |", wire.HeaderKeyMax),
		fmt.Sprintf("At most %d headers with %d bytes", wire.HeaderCountMax, wire.HeaderBytesMax),
		fmt.Sprintf("*large* headers of up to %d bytes", wire.LargeHeaderBytesMax),
		fmt.Sprintf("| host of a redirect | %d |", wire.HostMax),
		fmt.Sprintf("| detail of an error | %d |", wire.DetailMax),
		fmt.Sprintf("| payload of a frame | %d |", wire.FrameMax),
		fmt.Sprintf("| length of the payload | number, at most %d |", wire.FrameMax),
		fmt.Sprintf("a number from 2 to %d |", wire.ReplicasMax),
		fmt.Sprintf("the body as bytes ≤ %d;", wire.InlineMax),
	} {
		if !strings.Contains(text, row) {
			t.Errorf("the page does not say %q", row)
		}
	}
	for level, code := range map[string]wire.Evidence{
		"accepted": wire.Accepted(), "stored:written": wire.Stored(wire.Written), "stored:flushed": wire.Stored(wire.Flushed),
	} {
		bytes := wire.Append(nil, &wire.OpenProducer{Want: code})[4:] // after type, length and two empty texts
		if row := fmt.Sprintf("| `%s` | `% x` |", level, bytes); !strings.Contains(text, row) {
			t.Errorf("the page does not say %q", row)
		}
	}
	for level, code := range map[string]wire.Evidence{
		"replicated:n": wire.Replicated(2, wire.Written), "replicated:n:flushed": wire.Replicated(2, wire.Flushed),
	} {
		bytes := wire.Append(nil, &wire.OpenProducer{Want: code})[4:6]
		if row := fmt.Sprintf("| `%s` | `% x`, then", level, bytes); !strings.Contains(text, row) {
			t.Errorf("the page does not say %q", row)
		}
	}
}

// fieldsOf returns the fields of a frame by name. Those of a struct that it points to count as its own.
func fieldsOf(frame any) map[string]reflect.Value {
	fields, v := make(map[string]reflect.Value), reflect.ValueOf(frame).Elem()
	for i := range v.NumField() {
		if value := v.Field(i); value.Kind() == reflect.Pointer && !value.IsNil() {
			maps.Copy(fields, fieldsOf(value.Interface()))
		} else {
			fields[v.Type().Field(i).Name] = value
		}
	}
	return fields
}

// Read by the tables of the page alone, every golden vector gives the fields of the frame that it encodes: names,
// order, encodings, and nothing left over.
func TestPageReadsTheVectors(t *testing.T) {
	_, frames := protocolPage(t)
	bounds := map[string]uint64{
		"queue": wire.QueueMax, "producer": wire.IDMax, "subscription": wire.IDMax, "headers": wire.HeadersMax,
		"detail": wire.DetailMax, "host": wire.HostMax, "data": wire.ChannelDataMax, "dead": wire.IDMax,
		"open": wire.SubscribedMax, "seen": wire.ReceiveMax, "key": wire.IdempotencyKeyMax,
		"exchange": wire.QueueMax, "copies": wire.RoutedCopiesMax, "error": wire.SettleErrorMax,
		"copied_to": wire.CopiedToMax, "owner": wire.HostMax, "name": wire.IDMax, "description": wire.InlineMax,
		"FORWARDED_FROM from": wire.HostMax, "MESSAGE_DETAILS from": wire.HostMax, "MESSAGE_DETAILS client": wire.QueueMax,
	}
	for _, s := range samples {
		d := frames[slices.Index(allTypes, s.frame.Type())]
		b := wire.Append(nil, s.frame)
		v := vector{t: t, b: b}
		if n := v.number(); n != uint64(d.number) {
			t.Errorf("%s begins with type %d", s.name, n)
		}
		if n := v.number(); n != uint64(len(v.b)) {
			t.Errorf("%s has length %d of %d", s.name, n, len(v.b))
		}
		got := make(map[string]any)
		switch d.number { // what the type says
		case wire.TypeOpenNotified:
			got["Notices"] = true
		case wire.TypeOpenResumable, wire.TypeOpenPaced:
			got["Notices"], got["Withdraws"] = true, true
		case wire.TypeOpenCompressing:
			got["Compresses"] = true
		case wire.TypeOpenMarkedPoll:
			got["Marks"] = true
		case wire.TypePublishGrouped:
			got["Grouped"] = true
		case wire.TypePublishInOrder:
			got["InOrder"] = true
		case wire.TypeWithdraw:
			got["Verb"] = wire.Withdraw
		case wire.TypeWithdrawSeen:
			got["Verb"], got["Seen"] = wire.Withdraw, true
		}
		for _, f := range d.fields {
			if want := max(bounds[f.name], bounds[d.name+" "+f.name]); f.bound != want {
				t.Errorf("%s: %s has the bound %d, want %d", d.name, f.name, f.bound, want)
			}
			v.field(f, got)
		}
		if flags, ok := got["Flags"].(uint64); ok {
			delete(got, "Flags")
			got["Decompresses"], got["DelaysAccepts"] = flags&1 != 0, flags&2 != 0
		}
		if len(v.b) > 0 {
			t.Errorf("%s: %d bytes are left over: %s", s.name, len(v.b), hex.EncodeToString(b))
		}
		for name, value := range fieldsOf(s.frame) {
			g, ok := got[name]
			delete(got, name)
			if !ok && value.IsZero() {
				continue // not there, such as the offset of accepted evidence
			}
			if fmt.Sprint(g) != fmt.Sprint(value.Interface()) {
				t.Errorf("%s: %s is %v by the page, want %v", s.name, name, g, value.Interface())
			}
		}
		for name := range got {
			t.Errorf("%s has no field %s", d.name, name)
		}
	}
}

// vector decodes bytes by the page's names for encodings.
type vector struct {
	t *testing.T
	b []byte
}

func (v *vector) number() uint64 {
	v.t.Helper()
	n, size, err := quicvarint.Parse(v.b)
	if err != nil {
		v.t.Fatal(err)
	}
	v.b = v.b[size:]
	return n
}

func (v *vector) take(n uint64) []byte {
	v.t.Helper()
	if n > uint64(len(v.b)) {
		v.t.Fatalf("%d bytes of %d", n, len(v.b))
	}
	b := v.b[:n]
	v.b = v.b[n:]
	return b
}

// field reads one field into the struct's names.
func (v *vector) field(f field, got map[string]any) {
	v.t.Helper()
	name := ""
	for part := range strings.SplitSeq(f.name, "_") {
		name += strings.ToUpper(part[:1]) + part[1:]
	}
	name = strings.NewReplacer("Ttl", "TTL", "Uid", "UID").Replace(name)
	switch f.encoding {
	case "number", "code", "code or 0":
		n := v.number()
		got[name] = n
		if f.encoding != "number" {
			got[name] = wire.Code(n)
		}
	case "signed":
		got[name] = int32(v.number())
	case "number unless accepted":
		if got["Evidence"] != wire.Accepted() {
			got[name] = v.number()
		}
	case "offsets":
		var list []uint64
		for range v.number() {
			list = append(list, v.number())
		}
		got[name] = list
	case "deliveries":
		var list []wire.DeliveryID
		for range v.number() {
			list = append(list, wire.DeliveryID{Offset: v.number(), Attempt: v.number(), Term: v.number()})
		}
		got[name] = list
	case "copies":
		var list []wire.Copy
		for range v.number() {
			list = append(list, v.copy())
		}
		got[name] = list
	case "text":
		got[name] = string(v.take(v.number()))
	case "bytes":
		got[name] = v.take(v.number())
	case "fingerprint":
		got[name] = [32]byte(v.take(32))
	case "digest":
		got[name] = [16]byte(v.take(16))
	case "flag":
		got[name] = v.take(1)[0] == 1
	case "codec":
		got[name] = wire.Codec(v.take(1)[0])
	case "compressed":
		if v.take(1)[0] == 1 {
			got["Codec"], got["OriginalLength"] = wire.Codec(v.take(1)[0]), v.number()
		}
	case "restored":
		if v.take(1)[0] == 1 {
			got["Age"], got["Dead"], got["Attempts"] = v.number(), string(v.take(v.number())), v.number()
			got["UntrustedOrigin"] = v.take(1)[0] == 1
		}
	case "place":
		if v.take(1)[0] == 1 {
			got["Offset"], got["Time"], got["Settled"] = v.number(), v.number(), v.take(1)[0] == 1
		}
	case "cursor":
		got[name] = v.cursor()
	case "start":
		got[name] = wire.Start{Kind: wire.StartKind(v.take(1)[0]), Value: v.number(), Cursor: v.cursor()}
	case "gap":
		got[name] = wire.GapReason(v.take(1)[0])
	case "action":
		got[name] = v.take(1)[0]
	case "verb":
		got[name] = wire.Verb(v.take(1)[0])
	case "evidence", "want":
		got[name] = v.evidence(f.encoding == "want")
	case "body":
		if got["Large"] = v.take(1)[0] == 1; got["Large"] == true {
			got["Stream"], got["Length"] = v.number(), v.number()
			return
		}
		got["Body"] = v.take(v.number())
	default:
		v.t.Fatalf("%s has an encoding that the page does not describe: %q", f.name, f.encoding)
	}
}

func (v *vector) cursor() wire.Cursor {
	return wire.Cursor{UID: v.number(), Offset: v.number(), Epoch: v.number()}
}

func (v *vector) copy() wire.Copy {
	v.t.Helper()
	c := wire.Copy{Queue: string(v.take(v.number())), Answer: wire.Type(v.number()), Evidence: v.evidence(true)}
	if c.Evidence.Replicas > 0 {
		c.Offset, c.Term, c.Repeat = v.number(), v.number(), v.take(1)[0] == 1
	}
	if c.Answer != wire.TypeEvidence {
		c.Code, c.Detail = wire.Code(v.number()), string(v.take(v.number()))
	}
	return c
}

func (v *vector) evidence(mayBeNone bool) wire.Evidence {
	v.t.Helper()
	level := []func() wire.Evidence{
		func() wire.Evidence { return wire.Want{} },
		wire.Accepted,
		func() wire.Evidence { return wire.Stored(wire.Persistence(v.take(1)[0])) },
		func() wire.Evidence {
			p := wire.Persistence(v.take(1)[0])
			return wire.Replicated(uint32(v.number()), p)
		},
	}
	kind := int(v.take(1)[0])
	if kind == 0 && !mayBeNone || kind >= len(level) {
		v.t.Fatalf("evidence of kind %d", kind)
	}
	return level[kind]()
}

// Every encoding that a table names is in the table of encodings.
func TestPageDescribesTheEncodings(t *testing.T) {
	text, frames := protocolPage(t)
	var names []string
	for _, d := range frames {
		for _, f := range d.fields {
			names = append(names, f.encoding)
		}
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if name == "number unless accepted" {
			continue // says itself what it is
		}
		if !strings.Contains(text, "\n| "+name+" |") && !strings.Contains(text, "\n| "+name+" ≤ *n* |") {
			t.Errorf("the page does not describe the encoding %q", name)
		}
	}
}
