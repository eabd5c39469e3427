package broker

import (
	"strings"
	"testing"
	"time"
)

// The consensus settings have defaults, and each invalid value is refused with its reason.
func TestConsensusSettings(t *testing.T) {
	c, err := Consensus{}.withDefaults()
	if err != nil || c != (Consensus{1500 * time.Millisecond, 200 * time.Millisecond, 1024}) {
		t.Errorf("%+v, %v", c, err)
	}
	for want, c := range map[string]Consensus{
		"three heartbeats": {Election: 500 * time.Millisecond},
		"not a multiple":   {Heartbeat: 150 * time.Millisecond},
		"at most 1m0s":     {Election: 2 * time.Minute},
		"from 16 to 65536": {Streams: 8},
		"-100ms is not":    {Heartbeat: -100 * time.Millisecond},
	} {
		if _, err := c.withDefaults(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want %q", c, err, want)
		}
	}
}

func TestFlushIntervalIsChecked(t *testing.T) {
	t.Parallel()
	for d, valid := range map[time.Duration]bool{
		0: true, tickTime: true, time.Minute: true, -tickTime: false, tickTime / 2: false, time.Minute + tickTime: false,
	} {
		if err := (&Config{FlushInterval: d}).setDefaults(); (err == nil) != valid {
			t.Errorf("%v: %v", d, err)
		}
	}
}
