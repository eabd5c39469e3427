package kafka

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"weida/broker/connector/driver"
)

// produceKeyed writes one batch with a record for each word. A word's first letter is its key.
func (r *rig) produceKeyed(words string) {
	r.t.Helper()
	var records []*kgo.Record
	for word := range strings.FieldsSeq(words) {
		records = append(records, &kgo.Record{Key: []byte(word[:1]), Value: []byte(word)})
	}
	must(r.t, r.bare().ProduceSync(r.ctx, records...).FirstErr())
}

func TestSourceNamesCompaction(t *testing.T) {
	t.Parallel()
	for cleanup, compacted := range map[string]bool{"delete": false, "compact": true, "delete,compact": true} {
		r := newRig(t, 1, policy{configCleanup: cleanup})
		s := r.source(nil)
		probed, err := s.Probe(r.ctx)
		must(t, err)
		for _, g := range []driver.Guarantee{s.Guarantee(), probed} {
			if slices.Contains(g.Losses, driver.LossCompaction) != compacted || !strings.Contains(g.Basis, "="+cleanup) {
				t.Errorf("%s: got %+v", cleanup, g)
			}
		}
	}
}

// A user with only the permission Read cannot see cleanup.policy. Its source must still not skip a removed record.
func TestSourceStopsAtCompactedRecords(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		batches []string
		remain  string
	}{
		"whole batch":      {[]string{"a1", "b1", "b2", "c1"}, "a1 b2 c1"},
		"inside a batch":   {[]string{"a1 b1 c1", "b2", "d1"}, "a1 c1 b2 d1"},
		"end of the batch": {[]string{"a1 b1", "b2", "c1"}, "a1 b2 c1"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t, 1, policy{configCleanup: "compact"})
			r.hideConfigs(kerr.TopicAuthorizationFailed)
			for _, batch := range c.batches {
				r.produceKeyed(batch)
			}
			r.Compact()

			s := r.source(nil)
			if g := s.Guarantee(); len(g.Losses) > 0 || !strings.Contains(g.Basis, "cleanup.policy is unknown") {
				t.Errorf("got %+v", g)
			}
			_, err := s.Receive(r.ctx)
			wantReason(t, err, driver.PositionLost)
			if !strings.Contains(err.Error(), "add compaction to spec.loss") {
				t.Errorf("the error has no remedy: %v", err)
			}

			r.options.Losses = []string{driver.LossCompaction}
			s = r.source(nil)
			if g := s.Guarantee(); !slices.Equal(g.Losses, r.options.Losses) {
				t.Errorf("got %+v", g)
			}
			r.expect(s, c.remain)
		})
	}
}

func TestAbortedTransactionsAreNoLoss(t *testing.T) {
	t.Parallel()
	r := newRig(t, 1, nil)
	producer := r.bare(kgo.TransactionalID("billing"), kgo.ProducerBatchCompression(kgo.NoCompression()))
	var want []string
	for round, size := range []int{1, fetchBytes / 5} { // the second gap is too large for one response
		must(t, producer.BeginTransaction())
		for i := range 7 {
			must(t, producer.ProduceSync(r.ctx, &kgo.Record{Value: make([]byte, size)}).FirstErr())
			if i == 0 {
				want = append(want, fmt.Sprint("between", round))
				r.produce(0, want[round])
			}
		}
		must(t, producer.EndTransaction(r.ctx, kgo.TryAbort))
	}
	r.produce(0, "last")
	r.expect(r.source(nil), strings.Join(want, " ")+" last")
}
