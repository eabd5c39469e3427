package admin

import (
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"

	"weida/broker/client"
	"weida/broker/endpoint"
	"weida/broker/internal/gateway"
	"weida/broker/wire"
)

// Package broker tests the message routes on real nodes.

func TestOnlyOKIsASuccess(t *testing.T) {
	t.Parallel()
	for _, info := range wire.Codes {
		for _, outcome := range []client.Outcome{client.Refused, client.BelowRequest, client.Indeterminate} {
			failed := client.Result{Outcome: outcome, Err: &wire.Error{Code: info.Code}}
			alone := outcomeStatus(failed)
			mixed, _ := batchStatus([]client.Result{{Outcome: client.OK}, failed})
			unknown := outcome == client.Indeterminate
			if alone < http.StatusBadRequest || (alone == http.StatusGatewayTimeout) != unknown ||
				(mixed == http.StatusGatewayTimeout) != unknown || (mixed == http.StatusFailedDependency) == unknown {
				t.Errorf("%s with %v: %d alone, %d in a batch", outcome, info.Code, alone, mixed)
			}
		}
	}
}

func TestBodyMemoryIsBounded(t *testing.T) {
	t.Parallel()
	var l messageLimits
	var shares []*share
	for caller := range byte(bodyMemoryMax/callerBodyMemoryMax + 1) {
		s, err := l.begin(endpoint.Fingerprint{caller}, briefRequest)
		if err != nil {
			t.Fatal(err)
		}
		fits := len(shares) < bodyMemoryMax/callerBodyMemoryMax
		if shares = append(shares, s); (s.reserve(callerBodyMemoryMax) == nil) != fits || s.reserve(1) == nil {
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
	text, err := os.ReadFile("../../docs/reference/limits.md")
	if err != nil {
		t.Fatal(err)
	}
	stall := Options{}.withDefaults().StallTime
	for _, row := range []string{
		fmt.Sprintf("in memory | %d MiB |", unsizedBodyMax>>20),
		fmt.Sprintf("| %d items and %d MiB |", batchMax, jsonBodyMax>>20),
		fmt.Sprintf("| %d KiB; %v |", headerBytesMax>>10, headerTimeout),
		fmt.Sprintf("| %d KiB, or its end, in %v |", bodyPace>>10, stall),
		fmt.Sprintf("| %d KiB in %v |", chunk>>10, writeStalls*stall),
		fmt.Sprintf("of all | %d; %d |", callerMessageRequestsMax, messageRequestsMax),
		fmt.Sprintf("above 64 KiB | %d |", gateway.UploadsMax),
		fmt.Sprintf("| %d MiB; %d MiB |", callerBodyMemoryMax>>20, bodyMemoryMax>>20),
		fmt.Sprintf("per port | %d |", messageConnectionsMax),
		fmt.Sprintf("large bodies | %d |", gateway.ConnectionsMax),
		fmt.Sprintf("| %d; %d MiB; %v |", gateway.IdleProducersMax, gateway.IdleBytesMax>>20, gateway.IdleTime),
		fmt.Sprintf("| %v; %v and `within` |", gateway.RetryTime, gateway.AnswerTime),
	} {
		if !strings.Contains(string(text), row) {
			t.Errorf("limits.md does not say %s", row)
		}
	}
}
