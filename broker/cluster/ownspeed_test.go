package cluster

import (
	"testing"

	"weida/broker/cluster/slownode"
	"weida/broker/nodecall/nodecalltest"
)

func TestReleasedFormOfSpeedReports(t *testing.T) {
	type request struct {
		Op   string      `json:"op"`
		Slow slowRequest `json:"slow,omitzero"`
	}
	type reply struct {
		Slow slownode.Report `json:"slow,omitzero"`
	}
	report := slownode.Report{Paused: 1}
	slow := slowRequest{From: 1, Report: report}
	nodecalltest.CheckForm(t, exchangeReports, 0, slow, report, request{"slow", slow}, reply{report})
}
