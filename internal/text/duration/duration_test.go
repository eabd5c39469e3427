package duration

import (
	"strings"
	"testing"
	"time"
)

func TestParse(t *testing.T) {
	const day = 24 * time.Hour
	for text, want := range map[string]time.Duration{
		"0": 0, "90s": 90 * time.Second, "7d": 7 * day, "0d": 0, "1.5d": 36 * time.Hour, "+1d": day,
		"1d12h30m": 36*time.Hour + 30*time.Minute, "-1d1h": -25 * time.Hour, "106751d": 106751 * day, "7D": 7 * day,
	} {
		if got, err := Parse(text); got != want || err != nil {
			t.Errorf("%q is %v (%v), want %v", text, got, err, want)
		}
	}
	for _, text := range []string{
		"", "7", "d", ".d", "1d-1h", "1d1", "1d1d", "1h1d", "7 d", "7days", "1w", "106752d", "106751d24h",
		strings.Repeat("9", 1000) + "d",
	} {
		if got, err := Parse(text); err == nil || len(err.Error()) > 150 {
			t.Errorf("%.20q is %v (%v)", text, got, err)
		}
	}
}
