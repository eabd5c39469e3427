package properties_test

import (
	"slices"
	"testing"

	"weida/broker/wire/amqp/frame"
	"weida/broker/wire/amqp/properties"
)

// Each binding of a headers exchange looks the list up. The allocations show how often it is converted to text.
func TestLongListIsConvertedOnce(t *testing.T) {
	const bindings = 1000
	list := frame.Array(slices.Repeat([]frame.Value{frame.String("item")}, 10_000)...)
	_, headers := store(frame.Properties{Headers: frame.Table{{Name: "list", Value: list}}})
	want := properties.Text(list)
	allocations := func(lookups int) float64 {
		return testing.AllocsPerRun(1, func() {
			table := properties.Table{Headers: headers}
			for range lookups {
				if got, _ := table.Lookup("list"); got != want {
					t.Fatalf("the list is %.40q", got)
				}
			}
		})
	}
	if one, all := allocations(1), allocations(bindings); all >= 2*one+bindings {
		t.Errorf("one lookup allocates %.0f times, and %d lookups %.0f times", one, bindings, all)
	}
}
