package main

import (
	"testing"

	"weida/broker/api/adminclient"
)

func TestSubscriptionStates(t *testing.T) {
	t.Parallel()
	for want, u := range map[string]adminclient.User{
		"leased":       {ID: "~lease-00ff", Unsettled: 1},
		"disconnected": {ID: "billing", Unsettled: 1},
		"standby":      {ID: "billing", Attached: true},
	} {
		if got := userState(u); got != want {
			t.Errorf("%+v is %s, want %s", u, got, want)
		}
	}
}
