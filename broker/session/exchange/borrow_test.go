package exchange

import (
	"testing"

	"weida/broker/nodecall"
	"weida/broker/nodecall/nodecalltest"
)

func TestReleasedFormOfTheWaitForAChange(t *testing.T) {
	type request struct {
		Op      string `json:"op"`
		Version uint64 `json:"version,omitempty"`
	}
	nodecalltest.CheckForm(t, awaitApplied, 0, 5, nodecall.None{}, request{"applied", 5}, struct{}{})
}
