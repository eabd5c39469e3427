package ledger

import (
	"errors"
	"fmt"
	"testing"
)

type message = Message[struct{}]

func TestEachVerdictFires(t *testing.T) {
	const unmarked = "message 0 is delivered again, and is not marked as redelivered"
	for name, c := range map[string]struct {
		marks                 Marks
		id                    string   // of the deliveries; the default is that of the only message
		redelivered           []bool   // the deliveries from queue a
		due                   []string // nil if the message is not confirmed
		rolledBack, undrained bool
		rule                  error
		want                  string
	}{
		"delivered":              {redelivered: []bool{false}, due: []string{"a"}},
		"unanswered and gone":    {},
		"never sent":             {id: "1", redelivered: []bool{false}, want: `nobody has sent the message "1"`},
		"a negative number":      {id: "-1", redelivered: []bool{false}, want: `nobody has sent the message "-1"`},
		"no number":              {id: "x", redelivered: []bool{false}, want: `nobody has sent the message "x"`},
		"missing":                {due: []string{"a"}, want: "confirmed message 0 is missing from queue a"},
		"still in its queue":     {due: []string{"a"}, undrained: true},
		"rolled back and gone":   {rolledBack: true},
		"marked":                 {marks: AllButFirst, redelivered: []bool{false, true, true}},
		"stored twice":           {marks: AllButOne, redelivered: []bool{false, true, false}, want: unmarked},
		"its first arrives late": {marks: AllButOne, redelivered: []bool{true, false}},
		"its mark is lost":       {marks: AllButFirst, redelivered: []bool{true, false}, want: unmarked},
		"it enters twice":        {marks: Unchecked, redelivered: []bool{false, false}},
		"the workload's rule":    {redelivered: []bool{true}, rule: errors.New("another body"), want: "another body"},
		"one copy is missing": {
			redelivered: []bool{false}, due: []string{"a", "b"}, want: "confirmed message 0 is missing from queue b",
		},
		"rolled back and delivered": {
			redelivered: []bool{false}, rolledBack: true, undrained: true,
			want: "message 0 was rolled back, and is delivered",
		},
	} {
		l := Ledger[struct{}]{Marks: c.marks}
		number := l.Add(struct{}{})
		if c.id == "" {
			c.id = fmt.Sprint(number)
		}
		if c.due != nil {
			l.Confirm(number, c.due...)
		}
		var verdicts []error
		for _, mark := range c.redelivered {
			verdicts = append(verdicts, l.Deliver("a", c.id, Delivery{Redelivered: mark}, func(*message) error {
				return c.rule
			}))
		}
		l.Update(number, func(m *message) { m.RolledBack = c.rolledBack })
		got := ""
		if err := errors.Join(append(verdicts, l.Check(!c.undrained)...)...); err != nil {
			got = err.Error()
		}
		if got != c.want {
			t.Errorf("%s: found %q, want %q", name, got, c.want)
		}
	}
}
