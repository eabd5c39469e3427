package httpmsg

import (
	"errors"
	"fmt"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"weida/broker/admin/httpapi"
	"weida/broker/endpoint"
	"weida/broker/session/gateway"
	"weida/broker/wire"
	"weida/internal/host/memory"
)

// A short text can be a thousand messages, which count against the limit of memory.
func TestBatchOfEmptyMessagesTakesMemory(t *testing.T) {
	t.Parallel()
	text := `{"messages":[` + strings.Repeat(`{"body":""},`, batchMax-1) + `{"body":""}]}`
	var limits messageLimits
	s, err := limits.begin(endpoint.Fingerprint{1}, briefRequest)
	if err != nil {
		t.Fatal(err)
	}
	if err := s.reserve(callerBodyMemoryMax - 2*len(text)); err != nil {
		t.Fatal(err)
	}
	w := httptest.NewRecorder()
	c := &httpapi.Call{Request: httptest.NewRequestWithContext(t.Context(), "POST", "/", strings.NewReader(text))}
	x := &call{Call: c, w: w, share: s, body: newPacedBody(w, c, time.Minute)}
	if no, ok := errors.AsType[*httpapi.Refusal](x.publishBatch()); !ok || no.Code != wire.Overloaded {
		t.Errorf("the batch was not refused as overloaded: %v", no)
	}
	if s.end(); limits.total != (usage{}) {
		t.Errorf("%+v stays taken", limits.total)
	}
}

func TestBodyMemoryIsBounded(t *testing.T) {
	t.Parallel()
	var l messageLimits
	var shares []*share
	for caller := range byte(3) {
		s, err := l.begin(endpoint.Fingerprint{caller}, briefRequest)
		if err != nil {
			t.Fatal(err)
		}
		if shares = append(shares, s); s.reserve(callerBodyMemoryMax) != nil || s.reserve(1) == nil {
			t.Errorf("caller %d has %d bytes", caller, s.memory)
		}
	}
	for _, s := range shares {
		s.end()
	}
	if l.total != (usage{}) || len(l.byCaller) > 0 {
		t.Errorf("%+v are left, of %d callers", l.total, len(l.byCaller))
	}
}

func TestMessageLimitsAreDocumented(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../../../docs/reference/limits.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range []string{
		fmt.Sprintf("in memory | %d MiB |", unsizedBodyMax>>20),
		fmt.Sprintf("| %d items and %d MiB |", batchMax, jsonBodyMax>>20),
		fmt.Sprintf("| %d KiB, or its end, in %v |", bodyPace>>10, DefaultStallTime),
		fmt.Sprintf("| %d KiB in %v |", httpapi.Chunk>>10, writeStalls*DefaultStallTime),
		fmt.Sprintf("receives of a client; of all | %d; %d |", callerReceivesMax, receivesMax),
		fmt.Sprintf("requests of a client; of all | %d; %d |", callerBriefRequestsMax, briefRequestsMax),
		fmt.Sprintf("above 64 KiB | %d |", gateway.UploadsMax),
		fmt.Sprintf("of a client | %d MiB |", callerBodyMemoryMax>>20),
		fmt.Sprintf("large bodies | %d |", gateway.ConnectionsMax),
		fmt.Sprintf("| %d; 1/%d of the memory budget; %v |",
			gateway.IdleProducersMax, memory.IdleProducersDivisor, gateway.IdleTime),
		fmt.Sprintf("| %v; %v and `within` |", gateway.RetryTime, gateway.AnswerTime),
	} {
		if !strings.Contains(string(text), row) {
			t.Errorf("limits.md does not say %s", row)
		}
	}
}
