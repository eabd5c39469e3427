package broker

import (
	"fmt"
	"strings"
	"testing"

	"weida/broker/control"
)

func TestHoldVariable(t *testing.T) {
	previous, newest := fmt.Sprint(control.MinClusterVersion), fmt.Sprint(control.MaxClusterVersion)
	for text, holds := range map[string]bool{"": false, previous: true, newest: false} {
		t.Setenv(HoldVariable, text)
		var c Config
		if err := c.readHold(); err != nil || c.holds() != holds {
			t.Errorf("%q: holds=%t, %v", text, c.holds(), err)
		}
	}
	for _, text := range []string{
		"0", "-11", "true", "0.7.0", previous + " ", "4294967307",
		fmt.Sprint(control.MinClusterVersion - 1), fmt.Sprint(control.MaxClusterVersion + 1),
	} {
		t.Setenv(HoldVariable, text)
		var c Config
		if err := c.readHold(); err == nil || !strings.Contains(err.Error(), HoldVariable) ||
			!strings.Contains(err.Error(), "set "+previous) {
			t.Errorf("%q: %v", text, err)
		}
	}
}
