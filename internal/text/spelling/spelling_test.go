package spelling

import (
	"strings"
	"testing"
)

func TestNearest(t *testing.T) {
	known := []string{"replicas", "dataDir", "to", "limit", "limits"}
	for word, want := range map[string]int{
		"replica": 0, "rpelicas": 0, "DATADIR": 1, "limitz": 3, "limitss": 4,
		"": -1, "xy": -1, "replicated sets": -1, strings.Repeat("k", 1<<20): -1,
	} {
		if got := Nearest(word, known); got != want {
			t.Errorf("Nearest(%.20q) = %d, want %d", word, got, want)
		}
	}
}
