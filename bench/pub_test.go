package main

import (
	"testing"
	"time"

	"weida/bench/internal/pub"
	"weida/bench/internal/report"
	"weida/fuzz/testbed/tier"
)

// TestPub runs a small benchmark with real processes and a real disk.
func TestPub(t *testing.T) {
	tier.System(t)
	tiny := pub.Sizes{
		Queues: []int{1, 3}, Bytes: []int{300}, Passes: 1, Ramp: 10 * time.Millisecond, Measure: 50 * time.Millisecond,
		Open: 100 * time.Millisecond, Piece: 20 * time.Millisecond, ProbeWrites: 5, RoundWrites: 5,
	}
	o, _ := measured(t, pub.New(tiny), "--in-flight 32 --connections 2",
		"3 queues, 300 B, 30 in flight, 2 connections", "stored:flushed, open loop", "QUIC framed")
	if len(o.Publish) != 2 {
		t.Fatalf("parts are missing: %+v", o)
	}
	for _, cell := range o.Publish {
		for i, s := range []report.Sample{cell.Framed, cell.Calls, cell.Bulk, cell.Raw, cell.RawSmall} {
			if s.Median == 0 {
				t.Errorf("%d queues: probe %d is missing: %+v", cell.Queues, i, cell)
			}
		}
		if len(cell.Rows) != len(pub.Wants) {
			t.Errorf("rows are missing: %+v", cell)
		}
		for _, row := range cell.Rows {
			open := row.Open.Latency
			if row.Rate.Median == 0 || row.Closed.N == 0 || open.N == 0 || open.Max < open.P50 || row.RSS == 0 {
				t.Errorf("%d queues, %s: %+v", cell.Queues, row.Want, row)
			}
			// Of 32 messages in flight several share a round, or nothing would be counted here.
			if row.Want == "stored:flushed" && (row.PerFlush == nil || *row.PerFlush <= 1) {
				t.Errorf("%d queues, messages per flush round: %s", cell.Queues, report.FormatOptional(row.PerFlush, 1))
			}
		}
	}
}

// TestPubTargets checks that each target is applied to the right row, in the right direction.
func TestPubTargets(t *testing.T) {
	cell := func(queues, bytes int, rate, raw, calls, bulk float64) pub.Cell {
		row := pub.Row{Want: "stored:flushed", Rate: report.Sample{Median: rate}, Raw: raw, Calls: calls, Bulk: bulk}
		other := pub.Row{Want: "accepted", Rate: report.Sample{Median: 1e9}, Raw: 1e9, Calls: 1e9, Bulk: 1e9}
		return pub.Cell{Queues: queues, Bytes: bytes, InFlight: 256, Rows: []pub.Row{other, row}}
	}
	for _, c := range []struct {
		cells []pub.Cell
		want  string
	}{
		{
			[]pub.Cell{cell(1, 256, 100, 30, 0.4, 0), cell(128, 256, 50, 0, 0, 0), cell(1, 16<<10, 1, 0, 0, 0.75)},
			"ok ok ok ok",
		},
		{
			[]pub.Cell{cell(1, 256, 100, 29, 0.39, 9), cell(128, 256, 49, 9, 9, 9), cell(1, 16<<10, 1, 9, 9, 0.74)},
			"no no no no",
		},
		{[]pub.Cell{cell(16, 256, 100, 0, 0, 0), cell(16, 16<<10, 1, 0, 0, 0)}, ""},
	} {
		var r report.Report
		(&pub.Bench{Publish: c.cells}).Check(&r)
		if s := verdicts(&r); s != c.want {
			t.Errorf("%q, want %q: %+v", s, c.want, r.Gates)
		}
	}
}
