package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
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
	"weida/broker/wire"
	"weida/cmd/weida/internal/exit"
	"weida/cmd/weida/internal/maintenance"
	"weida/internal/lists"
)

func newQuorum() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "quorum describe|transfer-leader|recover|acknowledge-loss",
		Short: "inspect Raft groups, transfer leadership, recover a majority",
	}
	cmd.AddCommand(newQuorumDescribe(), newQuorumTransfer(), newQuorumRecover(), newQuorumAcknowledge())
	return cmd
}

// groupName converts an argument to a group name. A queue named control or pool/NAME needs the prefix queue/.
func groupName(arg string) string {
	if arg == status.ControlName || strings.HasPrefix(arg, "queue/") || isPoolGroup(arg) {
		return arg
	}
	return status.QueueGroup(arg)
}

func isPoolGroup(group string) bool { return strings.HasPrefix(group, status.PoolGroup("")) }

func newQuorumDescribe() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "describe QUEUE|pool/NAME|control…",
		Short: "show the leader and voters of groups",
		Long: "Shows each group as its leader sees it. --status prints the term, the commit index, and the current\n" +
			"and committed voters. An uncommitted membership change appears only in the current voters.\n" +
			"--replication prints the progress of each replica. A single-replica queue has no Raft group, so its\n" +
			"owner is shown.",
		Example: "  weida quorum describe orders --status\n" +
			"  weida quorum describe control orders --replication --human-readable",
		Args: cobra.MinimumNArgs(1), ValidArgsFunction: completeGroup,
	}
	voters := cmd.Flags().Bool("status", false, "show leader and voters; the default")
	replication := cmd.Flags().Bool("replication", false, "show the progress of each replica")
	human := cmd.Flags().Bool("human-readable", false, "with --replication: show relative times")
	return runWithOutput(cmd, func(args []string, asJSON bool) error {
		switch {
		case *voters && *replication:
			return errors.New("--status and --replication cannot be used together")
		case *human && !*replication:
			return errors.New("--human-readable requires --replication")
		}
		a, err := adminOf(cmd)
		if err != nil {
			return err
		}
		if asJSON {
			warnOfFlags(cmd, "with -o json", "human-readable")
		}
		groups := lists.Map(args, groupName)
		q, err := a.DescribeQuorum(cmd.Context(), groups...)
		if err != nil {
			return err
		}
		if asJSON {
			if _, err := fmt.Fprintf(os.Stdout, "%s\n", wording.PrintableJSON(q.JSON)); err != nil {
				return err
			}
		}
		return printQuorum(os.Stdout, &q.QuorumResponse, asJSON, func(out io.Writer, g *status.GroupQuorum) {
			if *replication {
				printReplication(out, g, *human, time.Now())
			} else {
				printVoters(out, g, &q.QuorumResponse)
			}
		})
	})
}

// printQuorum prints each group with show, or its error. A queue without a group is not an error. With statusOnly, it
// prints nothing.
func printQuorum(
	out io.Writer, r *status.QuorumResponse, statusOnly bool, show func(io.Writer, *status.GroupQuorum),
) error {
	worst := 0
	for i := range r.Groups {
		g := &r.Groups[i]
		_, err := r.Info(g.Group)
		if i > 0 && !statusOnly {
			fmt.Fprintln(out)
		}
		switch {
		case g.ErrorCode == int16(wire.NoGroup) && !statusOnly:
			fmt.Fprintln(out, wording.Visible(g.Group+": "+*g.ErrorMessage))
		case g.ErrorCode == int16(wire.NoGroup):
		case err != nil:
			if !statusOnly {
				fmt.Fprintf(os.Stderr, "%s: %s\n", wording.Name(g.Group), wording.Visible(describeError(g, err)))
			}
			worst = exit.Refused
		case !statusOnly:
			show(out, g)
		}
	}
	return exit.Silent(worst)
}

// describeError explains why a group cannot be described. All nodes were asked already, so it omits the usual advice to
// ask the leader.
func describeError(g *status.GroupQuorum, err error) string {
	if g.ErrorCode != int16(wire.NotLeader) || g.ErrorMessage == nil {
		return err.Error()
	}
	return fmt.Sprintf("no reachable node is its leader: %s. Nothing was changed. See `%s "+
		"status`. [E%d: weida explain E%d]", *g.ErrorMessage, wording.Self(), g.ErrorCode, g.ErrorCode)
}

// printVoters prints a group's leader and voters.
func printVoters(out io.Writer, g *status.GroupQuorum, r *status.QuorumResponse) {
	lag, lagMS := maxLag(g)
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', 0)
	row := func(name, format string, args ...any) {
		fmt.Fprintf(w, "%s:\t%s\n", name, fmt.Sprintf(format, args...))
	}
	row("Group", "%s", wording.Visible(g.Group))
	row("LeaderId", "%d", g.LeaderID)
	row("LeaderEpoch", "%d", g.LeaderEpoch)
	row("HighWatermark", "%d", g.HighWatermark)
	row("MaxFollowerLag", "%s", count(lag))
	row("MaxFollowerLagTimeMs", "%s", count(lagMS))
	row("CurrentVoters", "%s", voterList(g.CurrentVoters, r))
	row("CommittedVoters", "%s", voterList(g.CommittedVoters, r))
	row("CurrentObservers", "%s", voterList(g.Observers, r))
	_ = w.Flush() // a write error shows on the next write, or at exit
}

// maxLag returns the slowest follower's lag in entries and milliseconds, or -1 if unknown. Lost replicas do not count.
func maxLag(g *status.GroupQuorum) (entries, ms int64) {
	var last *status.ReplicaState
	for _, s := range slices.Concat(g.CurrentVoters, g.Observers) {
		if s.Lost == "" && (last == nil || s.LogEndOffset < last.LogEndOffset) {
			last = &s
		}
	}
	leader := leaderAmong(slices.Concat(g.CurrentVoters, g.Observers), g)
	if leader == nil || last == nil {
		return -1, -1
	}
	entries = leader.LogEndOffset - last.LogEndOffset
	switch {
	case entries == 0:
		return 0, longestSilence(g, leader)
	case last.LogEndOffset < 0:
		return -1, -1
	case last.LastCaughtUpTimestamp < 0:
		return entries, -1
	}
	return entries, leader.LastCaughtUpTimestamp - last.LastCaughtUpTimestamp
}

func leaderAmong(list []status.ReplicaState, g *status.GroupQuorum) *status.ReplicaState {
	return lists.Find(list, func(s *status.ReplicaState) bool { return s.ReplicaID == g.LeaderID })
}

// longestSilence returns the longest time, in milliseconds, that a replica has been silent, or 0 if all answer. A
// stalled replica can have every entry and still be out of sync.
func longestSilence(g *status.GroupQuorum, leader *status.ReplicaState) (ms int64) {
	for _, s := range slices.Concat(g.CurrentVoters, g.Observers) {
		if silent(&s, leader) {
			ms = max(ms, leader.LastCaughtUpTimestamp-s.LastFetchTimestamp)
		}
	}
	return ms
}

// silent reports whether a replica has not answered for longer than an election timeout. The leader's timestamp serves
// as the current time.
func silent(s, leader *status.ReplicaState) bool {
	return leader != nil && s.Lost == "" && s.ReplicaID != leader.ReplicaID && s.LastFetchTimestamp >= 0 &&
		leader.LastCaughtUpTimestamp-s.LastFetchTimestamp > status.HeardMaxMS
}

// voterList formats replicas as a JSON array with their endpoints.
func voterList(list []status.ReplicaState, r *status.QuorumResponse) string {
	type voter struct {
		ID        int32    `json:"id"`
		Directory string   `json:"directoryId"`
		Endpoints []string `json:"endpoints"`
	}
	voters := make([]voter, len(list))
	for i, s := range list {
		voters[i] = voter{s.ReplicaID, s.ReplicaDirectoryID, []string{}}
		for _, n := range r.Nodes {
			for _, l := range n.Listeners {
				if n.NodeID == s.ReplicaID {
					voters[i].Endpoints = append(voters[i].Endpoints,
						l.Name+"://"+net.JoinHostPort(l.Host, strconv.Itoa(int(l.Port))))
				}
			}
		}
	}
	b, err := json.Marshal(voters)
	if err != nil {
		panic("bug: weida: encode voters: " + err.Error())
	}
	return string(b)
}

// printReplication prints each replica's progress.
func printReplication(out io.Writer, g *status.GroupQuorum, human bool, now time.Time) {
	fmt.Fprintf(out, "%s\n", wording.Visible(g.Group))
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', 0)
	fmt.Fprintln(w, "NodeId\tDirectoryId\tLogEndOffset\tLag\tLastFetchTimestamp\tLastCaughtUpTimestamp\tStatus")
	end := int64(0)
	for _, s := range g.CurrentVoters {
		end = max(end, s.LogEndOffset)
	}
	at := func(ms int64) string {
		if !human || ms < 0 {
			return count(ms)
		}
		return fmt.Sprintf("%d ms ago", max(now.UnixMilli()-ms, 0))
	}
	leader := leaderAmong(g.CurrentVoters, g)
	row := func(s *status.ReplicaState, status string) {
		if s.Disk == "slow" {
			status += ", node or disk slow"
		} else if s.Disk != "" && s.Disk != "ok" {
			status += ", disk " + s.Disk
		}
		if s.Lost != "" {
			status = lostStatus(s)
		} else if silent(s, leader) {
			status += fmt.Sprintf(" (silent for %d s)", (leader.LastCaughtUpTimestamp-s.LastFetchTimestamp)/1000)
		}
		lag := int64(-1)
		if s.LogEndOffset >= 0 {
			lag = end - s.LogEndOffset
		}
		fmt.Fprintf(w, "%d\t%s\t%s\t%s\t%s\t%s\t%s\n", s.ReplicaID, s.ReplicaDirectoryID, count(s.LogEndOffset), count(lag),
			at(s.LastFetchTimestamp), at(s.LastCaughtUpTimestamp), status)
	}
	for i := range g.CurrentVoters {
		status := "Follower"
		if g.CurrentVoters[i].ReplicaID == g.LeaderID {
			status = "Leader"
		}
		row(&g.CurrentVoters[i], status)
	}
	for i := range g.Observers {
		row(&g.Observers[i], "Observer")
	}
	_ = w.Flush() // a write error shows on the next write, or at exit
}

// lostStatus describes an abandoned replica: the reason, and when it last answered.
func lostStatus(s *status.ReplicaState) string {
	since := "of which its leader never heard"
	if s.LastFetchTimestamp >= 0 {
		since = "silent since " + time.UnixMilli(s.LastFetchTimestamp).UTC().Format(time.RFC3339)
	}
	return fmt.Sprintf("Lost (%s), %s; another one takes its place", s.Lost, since)
}

func newQuorumTransfer() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "transfer-leader QUEUE|pool/NAME|control NODE",
		Short: "transfer the leadership of a group to another node",
		Long: "Transfers leadership to a voter that is in sync. Producers and consumers are redirected to the new\n" +
			"leader.",
		Example: "  weida quorum transfer-leader orders n2 --wait",
		Args:    cobra.ExactArgs(2), ValidArgsFunction: completeGroup,
	}
	dry := dryFlag(cmd)
	wait := cmd.Flags().Bool("wait", false, "wait until the node is the leader")
	return runWithAdmin(cmd, func(a *adminclient.Client, args []string, asJSON bool) error {
		t, err := a.TransferLeader(cmd.Context(), groupName(args[0]), args[1], *dry)
		if err != nil {
			return err
		}
		if *wait && !*dry {
			if err := maintenance.WaitLeader(cmd.Context(), a, t.Group, args[1], transferWait); err != nil {
				return err
			}
		}
		if asJSON {
			_, err = fmt.Fprintf(os.Stdout, "%s\n", wording.PrintableJSON(t.JSON))
			return err
		}
		fmt.Println(wording.Visible(transferText(&t.TransferResponse, *wait)))
		return nil
	})
}

func transferText(t *status.TransferResponse, waited bool) string {
	switch {
	case !t.Begun:
		return fmt.Sprintf("%s is led by %s already", t.Group, t.To)
	case t.DryRun:
		return fmt.Sprintf("%s would go from %s to %s", t.Group, t.From, t.To)
	case waited:
		return fmt.Sprintf("%s went from %s to %s", t.Group, t.From, t.To)
	}
	return fmt.Sprintf("%s goes from %s to %s", t.Group, t.From, t.To)
}

// transferWait is how long --wait waits for a transfer. Raft gives one up after an election timeout, and a queue's
// leader then tries it again.
const transferWait = 10 * time.Second

// completeGroup offers the control group, the pools and the queues, then, for a transfer, the nodes.
func completeGroup(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	if len(args) == 1 && strings.HasPrefix(cmd.Use, "transfer-leader") {
		return namesOf(cmd, control.KindNode), cobra.ShellCompDirectiveNoFileComp
	}
	return append([]string{status.ControlName}, poolsAndQueues(cmd)...), cobra.ShellCompDirectiveNoFileComp
}

// poolsAndQueues returns the pools and the queues as the quorum commands take them.
func poolsAndQueues(cmd *cobra.Command) []string {
	names := lists.Map(namesOf(cmd, control.KindPool), status.PoolGroup)
	for _, name := range namesOf(cmd, control.KindQueue) {
		if isPoolGroup(name) {
			name = status.QueueGroup(name)
		}
		names = append(names, name)
	}
	return names
}
