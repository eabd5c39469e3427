package lists_test

import (
	"slices"
	"strconv"
	"testing"

	"weida/internal/lists"
)

func even(n int) bool { return n%2 == 0 }

func TestResultsKeepTheOrderOfTheList(t *testing.T) {
	list := []int{1, 4, 3, 2}
	first, found := lists.Lookup(list, even)
	for name, right := range map[string]bool{
		"Map":       slices.Equal(lists.Map(list, strconv.Itoa), []string{"1", "4", "3", "2"}),
		"Filter":    slices.Equal(lists.Filter(list, even), []int{4, 2}),
		"Lookup":    first == 4 && found,
		"First":     lists.First(list, even) == 4,
		"Find":      lists.Find(list, func(n *int) bool { return even(*n) }) == &list[1],
		"Count":     lists.Count(list, even) == 2,
		"Sum":       lists.Sum(list, func(n int) int { return n * n }) == 30,
		"AppendNew": slices.Equal(lists.AppendNew(list, 5, 4, 5), []int{1, 4, 3, 2, 5}),
	} {
		if !right {
			t.Errorf("%s has a wrong result", name)
		}
	}
}

func TestNoMatchGivesTheZeroValue(t *testing.T) {
	odd := []int{1, 3}
	_, found := lists.Lookup(odd, even)
	for name, zero := range map[string]bool{
		"Map":    lists.Map([]int{}, strconv.Itoa) == nil,
		"Filter": lists.Filter(odd, even) == nil,
		"Lookup": !found,
		"First":  lists.First(odd, even) == 0,
		"Find":   lists.Find(odd, func(n *int) bool { return even(*n) }) == nil,
	} {
		if !zero {
			t.Errorf("%s does not return the zero value", name)
		}
	}
}
