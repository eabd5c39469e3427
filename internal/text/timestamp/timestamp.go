// Package timestamp reads the points in time that users write.
package timestamp

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// form splits a time into its date, its hour and minute, its seconds and its zone.
var form = regexp.MustCompile(
	`^(\d{4}-\d\d-\d\d)(?:[T ](\d?\d:\d\d)(:\d\d(?:[.,]\d+)?)? ?(Z|UTC|[-+]\d\d(?::?\d\d)?)?)?$`)

// Parse reads a date, with or without a time of day and a zone, or @ and the seconds since 1970. A text without a zone
// is in the zone assumed. If that is nil, such a text is not valid.
func Parse(text string, assumed *time.Location) (_ time.Time, valid bool) {
	if digits, ok := strings.CutPrefix(text, "@"); ok {
		seconds, err := strconv.ParseUint(digits, 10, 36)
		return time.Unix(int64(seconds), 0), err == nil
	}
	m := form.FindStringSubmatch(strings.ToUpper(text))
	if m == nil {
		return time.Time{}, false
	}
	clock, zone := m[1]+" "+cmp.Or(m[2], "00:00")+cmp.Or(m[3], ":00"), strings.Replace(m[4], "UTC", "Z", 1)
	if zone == "" && assumed != nil {
		t, err := time.ParseInLocation(time.DateTime, clock, assumed)
		return t, err == nil
	}
	for _, layout := range []string{"Z07:00", "Z0700", "Z07"} {
		if t, err := time.Parse(time.DateTime+layout, clock+zone); err == nil {
			return t, true
		}
	}
	return time.Time{}, false
}

// A number reads as a time from yearsBack before now to yearsAhead after it. Others, such as 9999999999, mean "all".
const yearsBack, yearsAhead = 20, 2

// CheckOffset refuses an offset beyond the end of a history that reads as a time: as a Unix time in any usual unit, or
// as the digits of a date. It would select every message.
func CheckOffset(offset, end uint64, now time.Time) error {
	if offset <= end || offset > math.MaxInt64 {
		return nil
	}
	n := int64(offset)
	readings := []time.Time{time.Unix(n, 0), time.UnixMilli(n), time.UnixMicro(n), time.Unix(0, n)}
	for _, layout := range []string{"20060102", "200601021504", "20060102150405"} {
		if t, err := time.Parse(layout, strconv.FormatInt(n, 10)); err == nil {
			readings = append(readings, t)
		}
	}
	for _, t := range readings {
		if t.After(now.AddDate(-yearsBack, 0, 0)) && t.Before(now.AddDate(yearsAhead, 0, 0)) {
			return fmt.Errorf("a number is an offset, and %d is beyond the end of the history; it reads as the time %s",
				offset, t.UTC().Format(time.RFC3339))
		}
	}
	return nil
}
