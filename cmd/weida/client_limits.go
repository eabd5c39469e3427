package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/cmd/weida/internal/setup"
)

// limitsWord is the argument of `get` that lists the limits of clients.
const limitsWord = "limits"

// limitFlags are the flags that set a client's limits.
type limitFlags struct {
	set   *pflag.FlagSet
	given control.ClientLimits // without the size
	size  string
}

func newLimitFlags(set *pflag.FlagSet) *limitFlags {
	f := &limitFlags{set: set}
	set.Uint64Var(&f.given.Connections, "connections", 0, "allow `N` connections to each node; 0 is no limit")
	set.Uint64Var(&f.given.Consumers, "consumers", 0, "allow `N` consumers on each node; 0 is no limit")
	set.Uint64Var(&f.given.MessagesPerSecond, "messages-per-second", 0,
		"slow publishes to `N` messages a second on each node; 0 is no limit")
	set.StringVar(&f.size, "bytes-per-second", "",
		"slow publishes to `SIZE` a second on each node, such as 20Mi; 0 is no limit")
	return f
}

// over returns the limits with the values of the given flags. It returns nil if none was given.
func (f *limitFlags) over(limits control.ClientLimits) (changed *control.ClientLimits, err error) {
	if f.set.Changed("bytes-per-second") {
		f.given.BytesPerSecond, err = parseSize(f.size)
		if err != nil {
			return nil, fmt.Errorf("--bytes-per-second: %w", err)
		}
	}
	take := func(flag string, field *uint64, value uint64) {
		if f.set.Changed(flag) {
			*field, changed = value, &limits
		}
	}
	take("connections", &limits.Connections, f.given.Connections)
	take("consumers", &limits.Consumers, f.given.Consumers)
	take("messages-per-second", &limits.MessagesPerSecond, f.given.MessagesPerSecond)
	take("bytes-per-second", &limits.BytesPerSecond, f.given.BytesPerSecond)
	return changed, nil
}

// limitLine is the JSON output of `client limit`.
type limitLine struct {
	Client string               `json:"client"`
	Result string               `json:"result"`
	Limits control.ClientLimits `json:"limits"`
}

func newClientLimit() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "limit NAME",
		Short: "set or remove a client's limits",
		Long: "Changes the limits that are given, and keeps the others. Each holds on each node, over all protocols\n" +
			"together. A lower limit closes nothing. `get limits` shows the use against them.",
		Example: "  weida client limit shop --connections 200 --bytes-per-second 20Mi\n" +
			"  weida client limit shop --consumers 0\n  weida client limit shop --none",
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: completeNames(control.KindClient),
	}
	flags := newLimitFlags(cmd.Flags())
	none := cmd.Flags().Bool("none", false, "remove all limits")
	return runWithAdmin(cmd, func(a *adminclient.Client, args []string, asJSON bool) error {
		switch given, err := flags.over(control.ClientLimits{}); {
		case err != nil:
			return err
		case (given != nil) == *none:
			return errors.New("give either a limit, such as --connections 200, or --none; nothing was changed")
		}
		line := limitLine{Client: args[0], Result: "unchanged"}
		err := setup.ChangeLimits(cmd.Context(), a, args[0], func(before control.ClientLimits) control.ClientLimits {
			after, _ := flags.over(before) // it has succeeded above, and is nil with --none
			line.Limits = after.OrNone()
			if line.Limits != before {
				line.Result = "configured"
			}
			return line.Limits
		})
		return printResult(line, err, asJSON, func(line limitLine) error {
			_, err := fmt.Printf("client/%s %s; limits on each node: %s\n", line.Client, line.Result, limitsText(line.Limits))
			return err
		})
	})
}

// limitsText describes a client's limits.
func limitsText(l control.ClientLimits) string {
	text := wording.UnlessZero(" · connections %d", l.Connections) + wording.UnlessZero(" · consumers %d", l.Consumers) +
		wording.UnlessZero(" · messages %d a second", l.MessagesPerSecond)
	if l.BytesPerSecond != 0 {
		text += " · " + wording.Size(l.BytesPerSecond) + " a second"
	}
	if text == "" {
		return "none"
	}
	return strings.TrimPrefix(text, " · ")
}

// getLimits runs `get limits`. args may name the client.
func getLimits(cmd *cobra.Command, args []string, form string) error {
	switch {
	case len(args) > 1:
		return fmt.Errorf("too many arguments; use `%s get %s [CLIENT]`", wording.Self(), limitsWord)
	case cmd.Flags().Changed("watch"):
		return errors.New("--watch does not apply to limits")
	}
	a, err := adminOf(cmd)
	if err != nil {
		return err
	}
	list, err := a.ClientUses(cmd.Context(), append(args, "")[0])
	if err != nil {
		return err
	}
	for _, node := range list.Silent {
		fmt.Fprintf(os.Stderr, "the use of node %s is missing, because it did not answer\n", wording.Word(node))
	}
	switch {
	case form == "json" || form == "yaml":
		return printDocuments(list.Items, form, marshal)
	case len(list.Items) > 0:
		return printClientUses(os.Stdout, list.Items)
	}
	fmt.Fprintf(os.Stderr, "no client with limits was found; `%s client limit NAME` sets them\n", wording.Self())
	return nil
}

func printClientUses(out io.Writer, uses []status.ClientUse) error {
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', 0)
	fmt.Fprintln(w, "CLIENT\tNODE\tCONNECTIONS\tCONSUMERS\tMESSAGES/S\tBYTES/S\tSLOWED\tREFUSED")
	for i := range uses {
		u := &uses[i]
		fmt.Fprintf(w, "%s\t%s\t", wording.Word(u.Client), wording.OrDash(wording.Visible(u.Node)))
		for _, g := range u.Gauges() {
			show := func(n uint64) string { return strconv.FormatUint(n, 10) }
			if g.IsSize {
				show = wording.Size
			}
			cell := show(g.Use)
			if g.Limit != 0 {
				cell += " of " + show(g.Limit)
			}
			fmt.Fprint(w, cell+"\t")
		}
		fmt.Fprintf(w, "%v\t%d\n", time.Duration(u.SlowedSeconds*float64(time.Second)).Round(time.Second),
			u.RefusedConnections+u.RefusedConsumers+u.RefusedPublishes)
	}
	return w.Flush()
}
