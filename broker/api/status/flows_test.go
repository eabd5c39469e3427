package status

import "testing"

func TestFlowsNeverFall(t *testing.T) {
	sum := Flows{In: 5, Accepted: 5}
	sum.Add(Flows{In: 1010, Accepted: 900}, Flows{In: 1008, Accepted: 901, Missed: 2}) // the log has lost its tail
	if want := (Flows{In: 5, Accepted: 6, Missed: 2}); sum != want {
		t.Errorf("counted %+v, want %+v", sum, want)
	}
}
