package admin

import (
	"errors"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"weida/broker/endpoint"
	"weida/broker/wire"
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
	c := &call{Request: httptest.NewRequestWithContext(t.Context(), "POST", "/", strings.NewReader(text))}
	x := &exchange{call: c, w: w, share: s, body: newPacedBody(w, c, time.Minute)}
	if no, ok := errors.AsType[*refusal](x.publishBatch()); !ok || no.code != wire.Overloaded {
		t.Errorf("the batch was not refused as overloaded: %v", no)
	}
	if s.end(); limits.total != (usage{}) {
		t.Errorf("%+v stays taken", limits.total)
	}
}
