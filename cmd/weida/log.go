package main

import (
	"bufio"
	"fmt"
	"os"
	"slices"
	"strconv"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"weida/broker/api/wording"
	"weida/cmd/weida/internal/exit"
	"weida/fsync"
	"weida/internal/lists"
	"weida/segment"
	"weida/wal"
)

func newLog() *cobra.Command {
	return withSubcommands(&cobra.Command{
		Use:   "log",
		Short: "inspect a data directory (read-only)",
		Long: "Reads the files of a running or stopped node without locking or changing them. On a running node,\n" +
			"the end of a log is what recovery would find after a power cut at that moment.",
	}, newLogStat(), newLogVerify(), newLogDump())
}

func newLogStat() *cobra.Command {
	cmd := &cobra.Command{
		Use: "stat DIR", Short: "show log statistics for each group",
		Example: "  weida log stat weida-dev/n1",
		Args:    cobra.ExactArgs(1),
	}
	return runWithOutput(cmd, func(args []string, asJSON bool) error {
		s, err := wal.StatStore(fsync.OS(), args[0])
		if err != nil {
			return err
		}
		if asJSON {
			return wording.WriteJSON(os.Stdout, statJSON(s))
		}
		w := tabwriter.NewWriter(os.Stdout, 0, 8, 2, ' ', tabwriter.AlignRight)
		fmt.Fprintln(w, "group\tterm\tfirst\tlast\tsegments\tsealed\tbodies\tbytes\ton disk\t")
		for _, g := range s.Groups {
			if g.Err != nil {
				fmt.Fprintf(w, "%d\t  damaged: %v\n", uint64(g.Group), g.Err)
				continue
			}
			fmt.Fprintf(w, "%d\t%d\t%d\t%d\t%d\t%d\t%d\t%d\t%d\t\n", uint64(g.Group), uint64(g.HardState.Term),
				uint64(g.First), uint64(g.Last), g.Segments, g.Sealed, g.Bodies, g.Bytes, g.Allocated)
		}
		if err := w.Flush(); err != nil {
			return err
		}
		printSkipped(s.Left)
		return printUnflushed(s.Groups)
	})
}

// printSkipped counts the names in groups/ that no start of the node would read.
func printSkipped(names []string) {
	if len(names) > 0 {
		fmt.Printf("skipped %s in groups/, such as %q: logs of exclusive queues, unfinished logs or unknown files\n",
			wording.Amount(uint64(len(names)), "name"), names[0])
	}
}

// printUnflushed names the groups whose unflushed flag is set.
func printUnflushed(groups []wal.GroupStat) error {
	var flagged []segment.GroupID
	for i := range groups {
		if groups[i].HardState.Unflushed {
			flagged = append(flagged, groups[i].Group)
		}
	}
	if len(flagged) == 0 {
		return nil
	}
	_, err := fmt.Printf("groups that may have acknowledged unflushed entries: %s\n", groupWords(flagged))
	return err
}

// statJSON is a StoreStat with its errors as text.
func statJSON(s wal.StoreStat) any {
	type group struct {
		wal.GroupStat
		Err string `json:",omitempty"`
	}
	out := struct {
		Disk        string
		Incarnation uint64
		CleanStop   bool
		Groups      []group
		Skipped     int
	}{fmt.Sprintf("%x", s.Identity.Disk), s.Identity.Incarnation, s.Identity.CleanStop, []group{}, len(s.Left)}
	for _, g := range s.Groups {
		one := group{GroupStat: g}
		if g.Err != nil {
			one.Err = g.Err.Error()
		}
		out.Groups = append(out.Groups, one)
	}
	return out
}

// findingLine is a finding as JSON.
type findingLine struct {
	Result  string `json:"result"` // damaged or survived
	Group   uint64 `json:"group"`  // 0 for a file of the node
	Path    string `json:"path"`
	Pos     int64  `json:"pos"`
	Verdict string `json:"verdict"`
	Detail  string `json:"detail"`
}

func newLogVerify() *cobra.Command {
	cmd := &cobra.Command{
		Use: "verify DIR", Short: "check all stored data for damage", Args: cobra.ExactArgs(1),
		Example: "  weida log verify weida-dev/n1",
		Long:    "Reads every byte, payloads included. Exit status 10 if anything is damaged.",
	}
	return runWithOutput(cmd, func(args []string, asJSON bool) error {
		findings := []findingLine{}
		sum, err := wal.VerifyStore(fsync.OS(), args[0], func(f wal.Finding) {
			word := "damaged"
			if f.Survived {
				word = "survived"
			}
			if asJSON {
				findings = append(findings, findingLine{
					word, uint64(f.Group), f.Path, f.Pos, fmt.Sprint(f.Verdict), fmt.Sprint(f.Err),
				})
				return
			}
			fmt.Printf("%s  group %d  %s: %v\n", word, uint64(f.Group), f.Verdict, f.Err)
		})
		if err != nil {
			return err
		}
		in, _ := wal.InspectStore(fsync.OS(), args[0]) // a finding has reported the error
		if asJSON {
			err = printJSON("groups", sum.Groups, "files", sum.Files, "records", sum.Records, "bytes", sum.Bytes,
				"skipped", len(in.Left), "damaged", sum.Damaged, "survived", sum.Survived, "findings", findings)
		} else {
			printSkipped(in.Left)
			fmt.Printf("%d groups, %d files, %d records, %d bytes read: %d damaged, %d survived\n",
				sum.Groups, sum.Files, sum.Records, sum.Bytes, sum.Damaged, sum.Survived)
		}
		if err == nil && sum.Damaged > 0 {
			err = exit.Silent(exit.Unhealthy)
		}
		return err
	})
}

func newLogDump() *cobra.Command {
	cmd := &cobra.Command{
		Use: "dump DIR", Short: "print every record's fields, as STORE.md names them",
		Example: "  weida log dump weida-dev/n1 --group 1",
		Args:    cobra.ExactArgs(1),
	}
	only := cmd.Flags().Uint64("group", 0, "dump only group `N`; 0 dumps all")
	return runWithOutput(cmd, func(args []string, asJSON bool) error {
		in, err := wal.InspectStore(fsync.OS(), args[0])
		if err != nil {
			return err
		}
		if *only != 0 && !slices.Contains(in.Groups, segment.GroupID(*only)) {
			return fmt.Errorf("%s has no group %d; nothing was printed; it has %s", args[0], *only, groupWords(in.Groups))
		}
		files, err := wal.Replayed(fsync.OS(), args[0])
		if err != nil {
			return err
		}
		w := bufio.NewWriter(os.Stdout)
		for _, g := range in.Groups {
			if *only != 0 && g != segment.GroupID(*only) {
				continue
			}
			err := wal.DumpGroup(files, args[0], g, func(l wal.DumpLine) error { return dumpLine(w, g, l, asJSON) })
			if err != nil {
				return err
			}
		}
		return w.Flush()
	})
}

// groupWords lists group ids for a message.
func groupWords(groups []segment.GroupID) string {
	if len(groups) == 0 {
		return "none"
	}
	names := lists.Map(groups, func(g segment.GroupID) string { return strconv.FormatUint(uint64(g), 10) })
	return wording.Join(names, "and")
}

func dumpLine(w *bufio.Writer, g segment.GroupID, l wal.DumpLine, asJSON bool) error {
	if asJSON {
		m := map[string]any{"group": uint64(g), "file": l.File, "pos": l.Pos, "size": l.Size, "kind": l.Kind}
		for _, f := range l.Fields {
			m[f.Name] = f.Value
		}
		return wording.WriteJSON(w, m)
	}
	fmt.Fprintf(w, "%d/%s@%d  %s", uint64(g), l.File, l.Pos, l.Kind)
	for _, f := range l.Fields {
		fmt.Fprintf(w, "  %s=%v", f.Name, f.Value)
	}
	return w.WriteByte('\n')
}
