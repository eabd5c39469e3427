package timestamp

import (
	"math"
	"testing"
	"time"
)

func TestParse(t *testing.T) {
	zone := time.FixedZone("", -8*60*60)
	want := time.Date(2027, 1, 1, 8, 0, 0, 0, time.UTC)
	for text, hasZone := range map[string]bool{
		"2027-01-01": false, "2027-01-01 00:00": false, "2027-01-01T00:00:00.000": false, "2027-01-01T08:00Z": true,
		"2027-01-01T09:00:00+0100": true, "2027-01-01 09:00:00 +01:00": true, "2027-01-01 7:00-01": true,
		"2027-01-01t08:00:00z": true, "2027-01-01 08:00 UTC": true, "@1798790400": true,
	} {
		if got, valid := Parse(text, zone); !valid || !got.Equal(want) {
			t.Errorf("%q is %v (valid: %v)", text, got, valid)
		}
		if _, valid := Parse(text, nil); valid != hasZone {
			t.Errorf("without an assumed zone, %q is valid: %v", text, valid)
		}
	}
	for _, text := range []string{"", "2027-02-31", "2027-01-01T25:00", "2027-01-01 08:00 CET", "@", "@1798790400000"} {
		if got, valid := Parse(text, zone); valid {
			t.Errorf("%q is %v", text, got)
		}
	}
}

func TestCheckOffset(t *testing.T) {
	const seconds = 1798790400
	now := time.Unix(seconds, 0)
	for offset, isTime := range map[uint64]bool{
		seconds: true, seconds * 1e3: true, seconds * 1e6: true, seconds * 1e9: true, 20261231: true, 202612310800: true,
		101: false, 999999999: false, 1e9: false, 9999999999: false, math.MaxInt64: false, math.MaxUint64: false,
	} {
		if err := CheckOffset(offset, 100, now); (err != nil) != isTime {
			t.Errorf("%d gave %v", offset, err)
		}
		if err := CheckOffset(offset, offset, now); err != nil {
			t.Errorf("%d is refused in a history that has it: %v", offset, err)
		}
	}
}
