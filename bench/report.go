package main

import (
	"encoding/json"
	"fmt"
	"io"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"text/tabwriter"

	"golang.org/x/sys/unix"

	"weida/internal/lists"
)

// report is everything one run measured.
type report struct {
	Bench       string           `json:"bench"`
	Commit      string           `json:"commit"`
	Go          string           `json:"go"`
	Kernel      string           `json:"kernel"`
	CPUs        int              `json:"cpus"`
	FileSystem  string           `json:"file_system"`
	Volume      string           `json:"volume,omitempty"` // the limits of each node's imitated volume
	Samples     int              `json:"samples"`
	Before      probe            `json:"probe_before"`
	After       probe            `json:"probe_after"`
	Rounds      []roundRow       `json:"rounds,omitempty"`
	Appends     []appendRow      `json:"appends,omitempty"`
	Memory      *memory          `json:"memory,omitempty"`
	Reopen      *reopen          `json:"reopen,omitempty"`
	Publish     []pubCell        `json:"publish,omitempty"`
	Beside      *beside          `json:"beside,omitempty"`
	Consume     []subRow         `json:"consume,omitempty"`
	Queues      *manyQueues      `json:"queues,omitempty"`
	Backlog     *backlog         `json:"backlog,omitempty"`
	Depths      []depthCost      `json:"depths,omitempty"`
	CatchUps    []catchUp        `json:"catch_ups,omitempty"`
	Traffic     []trafficRow     `json:"traffic,omitempty"`
	Steady      []volumeRow      `json:"steady,omitempty"`
	ColdStarts  []coldStart      `json:"cold_starts,omitempty"`
	Failovers   []failover       `json:"failovers,omitempty"`
	Figures     []figure         `json:"figures,omitempty"`
	Delayed     *delayedCost     `json:"delayed,omitempty"`
	Keys        *keysCost        `json:"keys,omitempty"`
	Connections *connectionsCost `json:"connections,omitempty"`
	Budget      *budgetResult    `json:"budget,omitempty"`
	Bounds      []boundRow       `json:"bounds,omitempty"`
	FanOuts     []fanOut         `json:"fan_outs,omitempty"`
	Routing     []routingTime    `json:"routing,omitempty"`
	Sweep       *sweep           `json:"sweep,omitempty"`
	Body        *oneBody         `json:"body,omitempty"`
	Backup      *oneBackup       `json:"backup,omitempty"`
	Profile     *profile         `json:"profile,omitempty"`
	Gates       []gate           `json:"gates,omitempty"`
}

// figure is a result that is one number and has no target.
type figure struct {
	What  string  `json:"what"`
	Value float64 `json:"value"`
}

func (r *report) figure(what string, value float64) {
	r.Figures = append(r.Figures, figure{what, value})
}

// gate is one target and the value that this run reached.
type gate struct {
	What string  `json:"what"`
	Want string  `json:"want"`
	Got  float64 `json:"got"`
	OK   bool    `json:"ok"`
}

// describeMachine fills in the machine and the build. It asks git for the commit, because `go run` does not record it
// in the binary.
func (r *report) describeMachine() {
	r.Go, r.CPUs = runtime.Version(), runtime.NumCPU()
	r.Commit, r.Kernel = "unknown", "unknown"
	if out, err := exec.Command("git", "describe", "--always", "--dirty", "--abbrev=12").Output(); err == nil {
		r.Commit = strings.TrimSpace(string(out))
	}
	if u := new(unix.Utsname); unix.Uname(u) == nil {
		r.Kernel = unix.ByteSliceToString(u.Release[:])
	}
}

func (r *report) writeJSON(w io.Writer) error {
	enc := json.NewEncoder(w)
	enc.SetIndent("", "  ")
	return enc.Encode(r)
}

func (r *report) writeText(w io.Writer) error {
	fmt.Fprintf(w, "bench %s   %s, Linux %s, %d cores, %s, commit %s\n",
		r.Bench, r.FileSystem, r.Kernel, r.CPUs, r.Go, r.Commit)
	fmt.Fprintf(w, "raw disk, 4 KiB write + fdatasync, preallocated: before p50 %.0f µs p99 %.0f µs, "+
		"after p50 %.0f µs p99 %.0f µs\n", r.Before.P50, r.Before.P99, r.After.P50, r.After.P99)
	if r.Volume != "" {
		fmt.Fprintf(w, "each node has an imitated volume: %s\n", r.Volume)
	}
	if text, ok := resultTexts[r.Bench]; ok {
		tw := tabwriter.NewWriter(w, 2, 0, 2, ' ', text.align)
		text.write(r, tw)
		if err := tw.Flush(); err != nil {
			return err
		}
	}
	for _, f := range r.Figures {
		fmt.Fprintf(w, "  %s: %.1f\n", f.What, f.Value)
	}
	if p := r.Profile; p != nil {
		p.write(w)
	}
	if len(r.Gates) > 0 {
		fmt.Fprintf(w, "\ntargets\n")
	}
	for _, g := range r.Gates {
		verdict := "reached"
		if !g.OK {
			verdict = "MISSED"
		}
		fmt.Fprintf(w, "  %-8s %s: %.2f, wanted %s\n", verdict, g.What, g.Got, g.Want)
	}
	return nil
}

// resultTexts has the function that prints a command's own results, and the alignment of the cells that it ends with
// tabs. The other commands have only figures and targets.
var resultTexts = map[string]struct {
	write func(*report, io.Writer)
	align uint
}{
	"backup":      {(*report).backupLines, 0},
	"beside":      {(*report).besideTable, tabwriter.AlignRight},
	"body":        {(*report).bodyLines, 0},
	"bounds":      {(*report).boundsTable, 0},
	"budget":      {(*report).budgetLines, 0},
	"catchup":     {(*report).catchUpLines, 0},
	"coldstart":   {(*report).coldStartLines, 0},
	"connections": {(*report).connectionsLines, 0},
	"delayed":     {(*report).delayedLines, 0},
	"depth":       {(*report).depthLines, 0},
	"exchange":    {(*report).exchangeLines, 0},
	"failover":    {(*report).failoverLines, 0},
	"keys":        {(*report).keysLines, 0},
	"pub":         {(*report).pubTable, tabwriter.AlignRight},
	"scale":       {(*report).scaleLines, 0},
	"sub":         {(*report).subLines, 0},
	"sweep":       {(*report).sweepTables, tabwriter.AlignRight},
	"traffic":     {(*report).trafficTable, 0},
	"volume":      {(*report).volumeTable, 0},
	"wal":         {(*report).storeLines, tabwriter.AlignRight},
}

func (r *report) atLeast(what string, got, want float64) {
	r.Gates = append(r.Gates, gate{what, fmt.Sprintf("at least %.2f", want), got, got >= want})
}

func (r *report) atMost(what string, got, limit float64) {
	r.Gates = append(r.Gates, gate{what, fmt.Sprintf("at most %.1f", limit), got, got <= limit})
}

func (r *report) below(what string, got, limit float64) {
	r.Gates = append(r.Gates, gate{what, fmt.Sprintf("below %.0f", limit), got, got < limit})
}

// sample is the median of a few measurements with its extremes.
type sample struct {
	Median float64 `json:"median"`
	Min    float64 `json:"min"`
	Max    float64 `json:"max"`
	N      int     `json:"n"`
}

func summarize(values []float64) sample {
	if len(values) == 0 {
		panic("bug: bench: summary of nothing")
	}
	v := slices.Clone(values)
	slices.Sort(v)
	mid := v[len(v)/2]
	if len(v)%2 == 0 {
		mid = (v[len(v)/2-1] + mid) / 2
	}
	return sample{Median: mid, Min: v[0], Max: v[len(v)-1], N: len(v)}
}

// summarizeBy summarizes one figure of each element.
func summarizeBy[T any](list []T, figure func(T) float64) sample {
	return summarize(lists.Map(list, figure))
}
