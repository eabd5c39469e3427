// Package duration reads the durations that users write: in files, in flags and in requests.
package duration

import (
	"fmt"
	"math"
	"regexp"
	"time"
)

// Syntax describes a valid duration, for error messages.
const Syntax = "a number with a unit, as 500ms, 30s, 5m, 1h or 7d"

// days splits a duration that begins with days into its sign, its days and the rest.
var days = regexp.MustCompile(`^([-+]?)([0-9.]+)[dD]([0-9.].*)?$`)

// Parse is time.ParseDuration with the further unit d or D, which is 24 hours and comes first, as in 1d12h.
func Parse(s string) (time.Duration, error) {
	d, ok := parse(s)
	if !ok {
		return 0, fmt.Errorf("%.40q is not a duration: write %s", s, Syntax)
	}
	return d, nil
}

func parse(s string) (d time.Duration, ok bool) {
	m := days.FindStringSubmatch(s)
	if m == nil {
		d, err := time.ParseDuration(s)
		return d, err == nil
	}
	sign, number, rest := m[1], m[2], m[3]
	hours, err := time.ParseDuration(number + "h")
	if err == nil && rest != "" {
		d, err = time.ParseDuration(rest)
	}
	if err != nil || hours > (math.MaxInt64-d)/24 {
		return 0, false
	}
	d += 24 * hours
	if sign == "-" {
		return -d, true
	}
	return d, true
}
