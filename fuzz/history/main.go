// Command history checks the histories that test runs have stored. All *.jsonl files in a directory and its
// subdirectories form one history.
//
//	go run ./fuzz/history DIR...
//
// It prints how often each rule was checked and violated, which messages are lost, and every violation with the lines
// that show it. The verdict is inconclusive if a history cannot be read or has no message. The rules are in
// workload/checker/rules.go.
package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"time"

	"weida/workload/checker"
	"weida/workload/verdict"
)

func main() {
	var o checker.Options
	flag.DurationVar(&o.HealMax, "heal", 2*time.Minute, "time within which service must resume after the last fault")
	flag.IntVar(&o.LinearMax, "linear", 300, "check linearizability for queues with at most this many operations")
	flag.StringVar(&o.Pictures, "pictures", "", "directory for diagrams of histories that are not linearizable")
	flag.Parse()
	if flag.NArg() == 0 {
		fmt.Fprintln(os.Stderr, "history: name the directories to check: go run ./fuzz/history DIR...")
		os.Exit(1)
	}
	var broken, unchecked bool
	for _, dir := range flag.Args() {
		err := check(os.Stdout, dir, o)
		switch {
		case errors.Is(err, errBroken):
			broken = true
		case err != nil:
			fmt.Fprintln(os.Stderr, err)
			unchecked = true
		}
	}
	v := verdict.Of(broken, unchecked)
	fmt.Print(v.Line())
	os.Exit(v.Status())
}

var errBroken = errors.New("history: a rule is violated")

// check prints the report of one history. It returns errBroken if a rule is violated.
func check(w io.Writer, dir string, o checker.Options) error {
	r, files, err := checker.Check(dir, o)
	if err != nil {
		return err
	}
	fmt.Fprintf(w, "%s\n%s", dir, r.Table())
	for _, list := range [][]checker.Violation{r.Safety, r.Liveness} {
		for i := range list {
			fmt.Fprint(w, "\n"+list[i].Text(files))
		}
	}
	if !r.OK() {
		fmt.Fprintf(w, "\n%d safety violations, %d liveness violations\n\n", len(r.Safety), len(r.Liveness))
		return errBroken
	}
	if r.Counted.Published+r.Counted.Routed == 0 {
		return fmt.Errorf("history: %s has no message", dir)
	}
	fmt.Fprintf(w, "no violations\n\n")
	return nil
}
