package admin

import (
	"errors"
	"net/http"
	"testing"

	"weida/broker/admin/httpapi"
	"weida/broker/wire"
)

func TestPurgeAtAStoppingLeaderIsIndeterminate(t *testing.T) {
	err := notPurged("q", &wire.Error{Code: wire.Stopping})
	if refusal, ok := errors.AsType[*httpapi.Refusal](err); !ok || refusal.Status != http.StatusGatewayTimeout {
		t.Errorf("the answer is %v", err)
	}
}
