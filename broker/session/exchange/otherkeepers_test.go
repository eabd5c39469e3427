package exchange

import (
	"testing"
	"time"
)

// The other node's clock is a minute ahead, and steps before or after it has given the time of its copy.
func TestStepOfAClockMakesNoKeptCopyLater(t *testing.T) {
	confirmed := time.Unix(1000, 0)
	read := func(after, step time.Duration) clockReading {
		return clockReading{wall: confirmed.Add(time.Minute + after + step), local: confirmed.Add(after)}
	}
	for _, step := range []time.Duration{-time.Hour, 0, time.Hour} {
		for _, inAnswer := range []time.Duration{0, step} {
			got := earliestOf(read(0, inAnswer).wall, read(time.Second, 0), read(2*time.Second, step))
			if got.After(confirmed) || (step == 0 && !got.Equal(confirmed)) {
				t.Errorf("with a step of %v, of which the answer has %v, the copy is %v late", step, inAnswer,
					got.Sub(confirmed))
			}
		}
	}
}
