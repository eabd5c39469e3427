package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/cmd/weida/internal/exit"
	"weida/cmd/weida/internal/terminal"
	"weida/internal/host/wait"
)

func newStatus() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "status",
		Short: "show the health of nodes and groups",
		Long: "Shows each group as its leader sees it, worst first: how many voters are in sync, and how far the\n" +
			"slowest one lags in entries and in time. A group with pending entries that commits nothing is always\n" +
			"unhealthy. The exit status is 0 if the cluster is healthy and 10 otherwise.",
		Example: "  weida status\n  weida status --watch\n  weida status --wait healthy --timeout 1m",
		Args:    cobra.NoArgs,
	}
	follow := cmd.Flags().Bool("watch", false, "keep running and print the status whenever it changes")
	wait := cmd.Flags().String("wait", "", "wait until the cluster is in `STATE`: healthy, or in-sync, which "+
		"leaves out connectors")
	timeout := cmd.Flags().Duration("timeout", 0, "with --wait: give up after this `TIME`; 0s waits forever")
	all := cmd.Flags().Bool("all", false, "show all groups instead of only the first 20 healthy ones")
	_ = cmd.RegisterFlagCompletionFunc("wait", completeFlag("healthy", waitInSync)) // the flag exists
	return runWithOutput(cmd, func(_ []string, asJSON bool) error {
		switch {
		case *wait != "" && *wait != string(status.Healthy) && *wait != waitInSync:
			return fmt.Errorf("--wait %q: the states to wait for are healthy and in-sync", *wait)
		case *timeout != 0 && *wait == "":
			return errors.New("--timeout requires --wait healthy")
		}
		if *timeout < 0 {
			warnOfFlags(cmd, "if it is negative", "timeout")
		}
		a, err := adminOf(cmd)
		if err != nil {
			return err
		}
		s := &statusCommand{api: a, json: asJSON, all: *all, out: os.Stdout}
		switch {
		case *follow:
			return s.watch(cmd.Context())
		case *wait != "":
			return s.wait(cmd.Context(), *wait, *timeout)
		}
		return s.once(cmd.Context())
	})
}

// statusCommand is one run of `status`.
type statusCommand struct {
	api  *adminclient.Client
	json bool
	all  bool
	out  io.Writer
}

// ask returns as much of the status as is printed.
func (s *statusCommand) ask(ctx context.Context) (*adminclient.Cluster, error) {
	if s.json || s.all {
		return s.api.Cluster(ctx)
	}
	return s.api.BriefCluster(ctx)
}

// once prints the status and returns its exit status.
func (s *statusCommand) once(ctx context.Context) error {
	c, err := s.ask(ctx)
	if err != nil {
		return err
	}
	if err = s.print(c); !c.Healthy {
		return exit.With(exit.Unhealthy, err)
	}
	return err
}

func (s *statusCommand) print(c *adminclient.Cluster) error {
	if s.json {
		_, err := fmt.Fprintf(s.out, "%s\n", wording.PrintableJSON(c.JSON))
		return err
	}
	_, err := s.out.Write(statusText(&c.ClusterStatus, s.all))
	return err
}

// waitInSync is the state to wait for between two steps of maintenance. A connector fails while its other broker is
// down, which must not hold up an upgrade.
const waitInSync = "in-sync"

// wait waits until the cluster is in a state or the timeout expires, and prints the last status.
func (s *statusCommand) wait(ctx context.Context, state string, timeout time.Duration) error {
	deadline := ctx
	if timeout > 0 {
		var cancel context.CancelFunc
		deadline, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	var c *adminclient.Cluster
	var last error
	progress := waitProgress{out: os.Stderr, at: time.Now()}
	err := adminclient.Poll(deadline, func() (bool, error) {
		now, err := s.ask(ctx) // not bound by the timeout: detecting a stopped node takes a moment
		if err != nil {
			last = err // the node may be coming up
			return false, nil
		}
		c = now
		last = nil
		if c.Healthy || state == waitInSync && c.InSync {
			return true, nil
		}
		if !s.json {
			progress.show(&c.ClusterStatus, time.Now())
		}
		wait.Sleep(deadline, recoveryPause(&c.ClusterStatus))
		return false, nil
	})
	switch {
	case c != nil:
		if perr := s.print(c); perr != nil {
			return perr
		}
	case last != nil && ctx.Err() == nil:
		return last
	}
	if err != nil && ctx.Err() == nil {
		return exit.Errorf(exit.Unhealthy, "not %s within %v", state, timeout)
	}
	if err != nil {
		return exit.With(exit.Unhealthy, errors.New("interrupted before everything was "+state))
	}
	return nil
}

// watch prints the status whenever it changes, until interrupted.
func (s *statusCommand) watch(ctx context.Context) error {
	clear := ""
	if terminal.Is(os.Stdout) && !s.json {
		clear = "\x1b[H\x1b[2J"
	}
	var last []byte
	for {
		c, err := s.ask(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			fmt.Fprintf(os.Stderr, "weida: %v\n", err)
		} else if text := statusText(&c.ClusterStatus, s.all); !bytes.Equal(text, last) {
			last = text
			if _, err := io.WriteString(s.out, clear); err != nil {
				return err
			}
			if err := s.print(c); err != nil {
				return err
			}
		}
		if !wait.Sleep(ctx, adminclient.PollLast) {
			return nil
		}
	}
}

// healthyShown is how many healthy groups are shown unless all are asked for.
const healthyShown = 20

// headline sums up a cluster's status in one line.
func headline(c *status.ClusterStatus) string {
	away := 0
	for i := range c.Nodes {
		if n := &c.Nodes[i]; n.Live == nil || !n.Live.Reached {
			away++
		}
	}
	word := "healthy"
	switch unavailable := c.Counts[status.Unavailable]; {
	case !c.Healthy:
		word = "not healthy"
	case unavailable == 1:
		word = "1 queue is unavailable"
	case unavailable > 1:
		word = fmt.Sprintf("%d queues are unavailable", unavailable)
	}
	return fmt.Sprintf("%s: %d of %d groups are healthy, %d of %d nodes answer%s%s\n", word, c.Counts[status.Healthy],
		status.GroupCount(c), len(c.Nodes)-away, len(c.Nodes), otherCauses(c), logsToOpen(c))
}

// statusText formats a cluster's status.
func statusText(c *status.ClusterStatus, all bool) []byte {
	var b bytes.Buffer
	b.WriteString(headline(c))
	writeVersion(&b, &c.ClusterVersion)
	if p := c.Placement; p.Rebalancing {
		fmt.Fprintf(&b, "a rebalance is running, and is moving %s now\n", wording.Amount(uint64(p.Moving), "queue"))
	}
	for i := range c.Nodes {
		n := &c.Nodes[i]
		if n.Live != nil && !n.Live.Reached {
			fmt.Fprintf(&b, "! %s does not answer: check that it is running (%s)\n", n.Metadata.Name, n.Live.Why)
		} else if what, remedy := n.Trouble(); what != "" {
			fmt.Fprintf(&b, "! %s: %s; %s\n", n.Metadata.Name, what, remedy)
		}
	}
	w := tabwriter.NewWriter(&b, 0, 8, 2, ' ', 0)
	fmt.Fprintln(w, "HEALTH\tGROUP\tLEADER\tIN SYNC\tBEHIND\tTIME BEHIND\tTERM")
	shown, hidden, unlisted := 0, 0, 0
	for i := range c.Groups {
		g := &c.Groups[i]
		if g.Health != status.Healthy {
			unlisted += g.Unlisted
		} else {
			hidden += g.Unlisted
			if shown++; shown > healthyShown && !all {
				hidden++
				continue
			}
		}
		var dormant string
		if g.Dormant {
			dormant = " (dormant)"
		}
		term := int64(g.Term)
		if term == 0 {
			term = -1 // unknown
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%d of %d\t%s\t%s\t%s%s\n", g.Health, g.Group, wording.OrDash(g.Leader), g.InStep,
			g.Factor, count(g.BehindEntries), span(g.BehindMS), count(term), dormant)
	}
	_ = w.Flush() // writes to a buffer cannot fail
	writeRemarks(&b, c)
	writeNotices(&b, c.Notices, all)
	if unlisted > 0 {
		fmt.Fprintf(&b, "and %d more that are dormant and not healthy; --all shows them\n", unlisted)
	}
	if hidden > 0 {
		fmt.Fprintf(&b, "and %d more that are healthy; --all shows them\n", hidden)
	}
	return []byte(wording.Visible(b.String()))
}

// otherCauses returns the causes of an unhealthy cluster that the headline's two counts do not show.
func otherCauses(c *status.ClusterStatus) string {
	var causes []string
	for _, n := range c.Notices {
		if n.Unhealthy {
			causes = append(causes, n.Object+" is "+n.State)
		}
	}
	for i := range c.Nodes {
		if n := &c.Nodes[i]; n.Live != nil && n.Live.Reached {
			if what, _ := n.Trouble(); what != "" {
				causes = append(causes, n.Metadata.Name+" has disk trouble")
			}
		}
	}
	switch {
	case c.Healthy && c.Counts[status.Healthy] < status.GroupCount(c):
		return "; the other groups are temporary, or have a spec that the nodes cannot meet"
	case c.Healthy || len(causes) == 0:
		return ""
	case len(causes) == 1:
		return "; " + causes[0]
	}
	return fmt.Sprintf("; %s (and %d more)", causes[0], len(causes)-1)
}

// writeVersion shows the cluster version and the nodes that hold it back.
func writeVersion(b *bytes.Buffer, v *status.ClusterVersion) {
	fmt.Fprintf(b, "cluster version %d", v.Current)
	for i, h := range v.HeldBackBy {
		if i == 0 {
			fmt.Fprintf(b, "; version %d is held back by", v.Target)
		} else {
			b.WriteByte(',')
		}
		fmt.Fprintf(b, " %s (%s)", h.Node, h.Why)
	}
	b.WriteByte('\n')
	if v.Current < control.MinClusterVersion && v.Target > control.MinClusterVersion {
		fmt.Fprintf(b, "! this build serves from version %d on; start a majority of the nodes with it, or see "+
			"`weida quorum recover --help` if they are lost\n", control.MinClusterVersion)
	}
	if len(v.LateHolds) > 0 {
		fmt.Fprintf(b, "! WEIDA_HOLD_VERSION on %s has no effect, because the version has risen; the previous release "+
			"cannot open this cluster\n", strings.Join(v.LateHolds, ", "))
	}
}

// noticesShown is the number of notices shown without --all. Notices that make the cluster unhealthy are always shown.
const noticesShown = 20

// writeNotices shows stopped connectors, blocked drains and persistent node errors.
func writeNotices(b *bytes.Buffer, list []status.Notice, all bool) {
	hidden := 0
	for i, n := range list {
		if i >= noticesShown && !all && !n.Unhealthy {
			hidden++
			continue
		}
		fmt.Fprintf(b, "! %s is %s (%s): %s\n", n.Object, n.State, n.Reason, n.Message)
	}
	if hidden > 0 {
		fmt.Fprintf(b, "! and %d more; --all shows them\n", hidden)
	}
	if slices.ContainsFunc(list, func(n status.Notice) bool { return n.Reason == status.ReasonDataLoss }) {
		fmt.Fprintf(b, "once a loss is dealt with, `%s quorum acknowledge-loss QUEUE` ends its report\n", wording.Self())
		if hidden > 0 {
			b.WriteString("in place of QUEUE, pool/NAME stands for the queues of a pool, and --all for every queue\n")
		}
	}
}

// count formats a number, or a dash if it is negative (unknown).
func count(n int64) string {
	if n < 0 {
		return "-"
	}
	return strconv.FormatInt(n, 10)
}

// span formats milliseconds, or a dash if they are negative (unknown).
func span(ms int64) string {
	if ms < 0 {
		return "-"
	}
	return (time.Duration(ms) * time.Millisecond).String()
}

// remark is one problem shared by several groups.
type remark struct {
	health   status.GroupHealth
	why      string
	remedy   string
	groups   []string
	unlisted int // further groups
}

// remarkNames bounds the groups that one remark names.
const remarkNames = 5

// healthEffect describes each health state's effect on clients, in singular and plural.
var healthEffect = map[status.GroupHealth][2]string{
	status.Degraded:    {"is still available", "are still available"},
	status.Changing:    {"is still available", "are still available"},
	status.Unavailable: {"is unavailable", "are unavailable"},
	status.Unknown:     {"is unreachable", "are unreachable"},
}

// writeRemarks prints each distinct problem once, with its groups, effect and remedy.
func writeRemarks(b *bytes.Buffer, c *status.ClusterStatus) {
	var list []*remark
	seen := make(map[string]*remark)
	for i := range c.Groups {
		g := &c.Groups[i]
		if g.Why == "" {
			continue
		}
		why := wording.GroupReason(g, c)
		key := strings.Join([]string{string(g.Health), why, g.Remedy}, "\x00")
		r := seen[key]
		if r == nil {
			r = &remark{health: g.Health, why: why, remedy: g.Remedy}
			seen[key] = r
			list = append(list, r)
		}
		r.groups = append(r.groups, g.Group)
		r.unlisted += g.Unlisted
	}
	for _, r := range list {
		names, verb := strings.Join(r.groups, ", "), healthEffect[r.health][0]
		if len(r.groups) > 1 {
			verb = healthEffect[r.health][1]
		}
		if more := len(r.groups) - remarkNames; more > 0 {
			names = fmt.Sprintf("%s and %d more", strings.Join(r.groups[:remarkNames], ", "), more+r.unlisted)
		}
		if verb != "" {
			verb = " " + verb
		}
		fmt.Fprintf(b, "! %s%s: %s; %s\n", names, verb, r.why, r.remedy)
	}
}
