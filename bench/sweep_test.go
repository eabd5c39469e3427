package main

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"weida/bench/internal/cluster"
	"weida/bench/internal/drivers"
	"weida/bench/internal/sweep"
	"weida/broker/client"
	"weida/broker/wire"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/tier"
)

// shortSweep are the flags of one short pass.
const shortSweep = "--runs 1 --duration 50ms --warm-up 0 "

// TestSweep runs one pass on real nodes, and reads its saved report again.
func TestSweep(t *testing.T) {
	tier.System(t)
	files := t.TempDir()
	saved, plot := filepath.Join(files, "sweep.json"), filepath.Join(files, "sweep.svg")
	o, r := measured(t, new(sweep.Bench), shortSweep+"--queues 3 --in-flight 2 --consume --save "+saved)
	p := o.Sweep.Points[0]
	row, _ := p.Row(drivers.WeidaName)
	want := sweep.Workload{Part: sweep.PartCustom, Queues: 3, Bytes: 256, InFlight: 2, Consume: true}
	if p.Workload != want || row.Rate.Median <= 0 || row.PerRound == nil {
		t.Errorf("%+v", p)
	}
	var text strings.Builder
	again, err := execute(t, new(sweep.Bench), "--from "+saved+" --plot "+plot)
	if err := errors.Join(err, r.WriteText(&text, o)); err != nil || again != text.String() {
		t.Errorf("%v; the saved report reads\n%s\nand the run's report\n%s", err, again, &text)
	}
	if image, err := os.ReadFile(plot); err != nil || !bytes.Equal(image, o.Sweep.Plot(r)) {
		t.Errorf("the plot is not that of the report: %v", err)
	}
}

func TestSweepOverHTTPAndOfWrittenQueues(t *testing.T) {
	tier.System(t)
	o, _ := measured(t, new(sweep.Bench), shortSweep+"--in-flight 3 --durability written --http --http-batch 2",
		drivers.HTTPName, drivers.WrittenName)
	for _, name := range []string{drivers.HTTPName, drivers.HTTPName + drivers.BatchSuffix, drivers.WrittenName} {
		if row, _ := o.Sweep.Points[0].Row(name); row.Rate.Median <= 0 {
			t.Errorf("%s has no rate", name)
		}
	}
}

func TestSweepOverAMQP(t *testing.T) {
	tier.System(t)
	o, _ := measured(t, new(sweep.Bench), shortSweep+"--queues 2 --in-flight 3 --consume=both --amqp", drivers.AMQPName)
	for _, p := range o.Sweep.Points {
		if row, _ := p.Row(drivers.AMQPName); row.Rate.Median <= 0 {
			t.Errorf("%v has no rate", p.Workload)
		}
	}
}

func TestSweepOfJSONWithAndWithoutConsumers(t *testing.T) {
	tier.System(t)
	o, _ := measured(t, new(sweep.Bench),
		shortSweep+"--bodies json --sizes 70KB --in-flight 2 --compression s2 --consume=both",
		"S2 shrinks 70 KB")
	without, _ := o.Sweep.Points[0].Row(sweep.S2Name)
	with, _ := o.Sweep.Points[1].Row(sweep.S2Name)
	if without.Share != 0 || with.Share != with.Rate.Median/without.Rate.Median || with.RSS == 0 {
		t.Errorf("without consumers: %+v; with them: %+v", without, with)
	}
}

// A weida binary as a rival gets the same drivers as this build.
func TestSweepBesideAWeidaBinary(t *testing.T) {
	tier.System(t)
	bin, err := testbed.Build(t.TempDir())
	other := filepath.Join(filepath.Dir(bin), "other")
	if err := errors.Join(err, os.Rename(bin, other)); err != nil {
		t.Fatal(err)
	}
	o, _ := measured(t, new(sweep.Bench), shortSweep+"--in-flight 3 --http --rival "+other)
	want := []string{drivers.WeidaName, "other", drivers.HTTPName, "other-http"}
	if got := o.Sweep.Brokers(); !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

func TestSweepRefusesBadFlags(t *testing.T) {
	t.Setenv("WEIDA_RABBITMQ", t.TempDir())
	for args, want := range map[string]string{
		"--queues 0":                 "--queues 0: want 1 to 100000",
		"--sizes 1M":                 "ambiguous",
		"--sizes 0":                  "want 1 B to 8 MiB",
		"--sizes 9MiB":               "want 1 B to 8 MiB",
		"--http-batch 300":           "--in-flight 300 or more",
		"--in-flight 0":              "want auto, window or a number",
		"--plan all":                 "want some of queues, consume, sizes, window",
		"--plan sizes --queues 2":    "cannot be combined",
		"--durability none":          "want some of flushed, written",
		"--compression gzip":         "want some of none, s2, zstd",
		"--bodies xml":               "want random or json",
		"--bodies json":              "a JSON body needs at least 1 KB",
		"--consume=some":             "want true, false or both",
		"--rival /bin/sh":            "not a build of weida or bench",
		"--rival rabbitmq":           "micromamba create",
		"--rival rabbitmq-tls":       "micromamba create",
		"--runs 0":                   "want at least 1",
		"--duration 0s":              "want a positive time",
		"--rival other":              "want nats",
		"--rival ./absent":           "no such file",
		"--rival nats,nats-always":   "two brokers",
		"--plot absent/sweep.svg":    "cannot write",
		"--save .":                   "is a directory",
		"--from main.go":             "not a report",
		"--from sweep.json --runs 2": "--runs has no effect",
	} {
		if _, err := execute(t, new(sweep.Bench), args); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", args, err, want)
		}
	}
}

func TestCheckResultNeedsTheEvidence(t *testing.T) {
	for evidence, ok := range map[wire.Evidence]bool{
		wire.Replicated(2, wire.Flushed): true,
		wire.Replicated(2, wire.Written): false,
		wire.Stored(wire.Flushed):        false,
	} {
		if err := testbed.CheckResult(client.Result{Outcome: client.OK, Evidence: evidence},
			cluster.WantOf(3)); (err == nil) != ok {
			t.Errorf("%v: %v", evidence, err)
		}
	}
}
