// Package report holds the figures of a run, and prints them as text or as JSON.
package report

import (
	"fmt"
	"io"
	"runtime"
	"slices"
	"text/tabwriter"

	"golang.org/x/sys/unix"

	"weida/internal/lists"
)

// Report describes the machine of a run, and holds its figures.
type Report struct {
	Bench      string   `json:"bench"`
	Commit     string   `json:"commit"`
	Go         string   `json:"go"`
	Kernel     string   `json:"kernel"`
	CPUs       int      `json:"cpus"`
	FileSystem string   `json:"file_system"`
	Volume     string   `json:"volume,omitempty"` // the limits of each node's imitated volume
	Samples    int      `json:"samples"`
	Before     Probe    `json:"probe_before"`
	After      Probe    `json:"probe_after"`
	Figures    []Figure `json:"figures,omitempty"`
}

// Probe is the speed of the raw disk: writes to a preallocated file, each followed by fdatasync.
type Probe struct {
	Writes int     `json:"writes"`
	P50    float64 `json:"p50_us"`
	P99    float64 `json:"p99_us"`
	Rate   float64 `json:"per_second"`
}

// Figure is one result, over all runs that have measured it.
type Figure struct {
	What string `json:"what"`
	Unit string `json:"unit"`
	Sample

	values []float64
}

// Add adds the value of one run to a figure.
func (r *Report) Add(what string, value float64, unit string) {
	i := slices.IndexFunc(r.Figures, func(f Figure) bool { return f.What == what })
	if i < 0 {
		i = len(r.Figures)
		r.Figures = append(r.Figures, Figure{What: what, Unit: unit})
	}
	f := &r.Figures[i]
	f.values = append(f.values, value)
	f.Sample = Summarize(f.values)
}

// DescribeMachine fills in the machine and the build.
func (r *Report) DescribeMachine() {
	r.Go, r.CPUs = runtime.Version(), runtime.NumCPU()
	r.Commit = builtCommit()
	r.Kernel = "unknown"
	if u := new(unix.Utsname); unix.Uname(u) == nil {
		r.Kernel = unix.ByteSliceToString(u.Release[:])
	}
}

// WriteText writes the machine and the figures.
func (r *Report) WriteText(w io.Writer) error {
	fmt.Fprintf(w, "bench %s   %s, Linux %s, %d cores, %s, commit %s\n",
		r.Bench, r.FileSystem, r.Kernel, r.CPUs, r.Go, r.Commit)
	fmt.Fprintf(w, "raw disk, 4 KiB write + fdatasync, preallocated: before p50 %.0f µs p99 %.0f µs, "+
		"after p50 %.0f µs p99 %.0f µs\n", r.Before.P50, r.Before.P99, r.After.P50, r.After.P99)
	if r.Volume != "" {
		fmt.Fprintf(w, "each node has an imitated volume: %s\n", r.Volume)
	}
	table := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	for _, f := range r.Figures {
		fmt.Fprintf(table, "  %s\t%.2f %s", f.What, f.Median, f.Unit)
		if f.N > 1 {
			fmt.Fprintf(table, " (%.2f to %.2f in %d runs)", f.Min, f.Max, f.N)
		}
		fmt.Fprintln(table)
	}
	return table.Flush()
}

// Sample is the median of a few measurements with its extremes.
type Sample struct {
	Median float64 `json:"median"`
	Min    float64 `json:"min"`
	Max    float64 `json:"max"`
	N      int     `json:"n"`
}

func Summarize(values []float64) Sample {
	if len(values) == 0 {
		panic("bug: bench: summary of nothing")
	}
	v := slices.Clone(values)
	slices.Sort(v)
	mid := v[len(v)/2]
	if len(v)%2 == 0 {
		mid = (v[len(v)/2-1] + mid) / 2
	}
	return Sample{Median: mid, Min: v[0], Max: v[len(v)-1], N: len(v)}
}

// SummarizeBy summarizes one figure of each element.
func SummarizeBy[T any](list []T, figure func(T) float64) Sample {
	return Summarize(lists.Map(list, figure))
}
