package main

import "testing"

func TestSubscriptionStates(t *testing.T) {
	t.Parallel()
	for want, u := range map[string]user{
		"leased":       {ID: "~lease-00ff", Unsettled: 1},
		"disconnected": {ID: "billing", Unsettled: 1},
		"standby":      {ID: "billing", Attached: true},
	} {
		if got := u.state(); got != want {
			t.Errorf("%+v is %s, want %s", u, got, want)
		}
	}
}
