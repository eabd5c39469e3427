package httpmsg

import (
	"net/http"
	"testing"

	"weida/broker/client"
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
