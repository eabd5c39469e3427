package doctor

import "testing"

func TestJSONLogsAreFilteredLikeText(t *testing.T) {
	const line = `n1 | {"time":"2030-01-01T00:00:00Z","level":"INFO","msg":"link up","node":2,"producer":"CANARY"}`
	const want = `n1 | time=2030-01-01T00:00:00Z level=INFO msg="link up" node=2 left=1` + "\n"
	if got, dropped := filterLog(line + "\n" + `{"time":"CANARY`); string(got) != want || dropped > 1 {
		t.Errorf("got %q, and %d lines are dropped", got, dropped)
	}
}
