package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"runtime"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"weida/broker"
	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/cmd/weida/internal/exit"
	"weida/cmd/weida/internal/server"
	"weida/cmd/weida/internal/terminal"
)

// recoverFlags are the flags of quorum recover.
type recoverFlags struct {
	configs, surveys []string
	save             string
	dry, yes, copies bool
	json             bool
}

func newQuorumRecover() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "recover QUEUE|pool/NAME… | --config FILE",
		Short: "continue a queue or the whole cluster after its majority is lost",
		Long: "Continues from the most advanced surviving replica. What only the lost replicas held is lost, so run\n" +
			"--dry-run first. It asks for confirmation; without a terminal, --yes is required.\n\n" +
			"With QUEUE, it recovers those queues in a running cluster whose control group has its majority.\n" +
			"With pool/NAME, it recovers all queues of that pool together.\n\n" +
			"With --config, it recovers the control group and all queues in the data directory of a stopped node.\n" +
			"Members that are not named are removed. If survivors are on several hosts, save a survey on each, copy\n" +
			"the files to all of them, and run the command on each with every --survey.",
		Example: "  weida quorum recover orders --dry-run\n" +
			"  weida quorum recover --config node.yaml --dry-run\n" +
			"  weida quorum recover --config node.yaml --save-survey n1.survey\n" +
			"  weida quorum recover --config node.yaml --survey n1.survey --survey n2.survey",
		Args: cobra.ArbitraryArgs, ValidArgsFunction: completeGroup,
	}
	var o recoverFlags
	f := cmd.Flags()
	f.StringArrayVar(&o.configs, "config", nil, "node `FILE` of a stopped survivor on this host; repeatable")
	f.StringArrayVar(&o.surveys, "survey", nil, "survey `FILE` of a survivor on another host; repeatable")
	f.StringVar(&o.save, "save-survey", "", "only write what this node holds to `FILE`, for --survey on the other hosts")
	f.BoolVar(&o.copies, "copies", false, "the directories are copies of different ages, so recover even a majority")
	f.BoolVar(&o.dry, "dry-run", false, "show what each survivor holds and what may be lost, and change nothing")
	f.BoolVar(&o.yes, "yes", false, "accept the loss without asking")
	return runWithOutput(cmd, func(args []string, asJSON bool) error {
		o.json = asJSON
		whole := len(args) == 0 || len(args) == 1 && args[0] == status.ControlName
		switch {
		case whole && len(o.configs) == 0:
			return errors.New("name the queues to recover; for the control group, stop the surviving nodes and give the " +
				"node file of each with --config FILE")
		case whole:
			return recoverDirectories(cmd.Context(), &o)
		case len(o.configs) > 0 || len(o.surveys) > 0 || o.save != "" || o.copies:
			return errors.New("--config, --survey, --save-survey and --copies concern the whole cluster, and cannot be " +
				"used with a queue")
		}
		return recoverQueues(cmd, args, &o)
	})
}

// report is where the plan is shown. With JSON on standard output, it is shown only to someone who is asked.
func (o *recoverFlags) report() io.Writer {
	switch {
	case !o.json:
		return visibleWriter{os.Stdout}
	case o.dry || o.yes:
		return io.Discard
	}
	return visibleWriter{os.Stderr}
}

// visibleWriter escapes the invisible characters of names. A write must not end within a character.
type visibleWriter struct{ to io.Writer }

func (w visibleWriter) Write(b []byte) (int, error) {
	_, err := io.WriteString(w.to, wording.Visible(string(b)))
	return len(b), err
}

// recoverQueues plans the recovery of all the queues before it changes any.
func recoverQueues(cmd *cobra.Command, queues []string, o *recoverFlags) error {
	a, err := adminOf(cmd)
	if err != nil {
		return err
	}
	var plans []*status.RecoverResponse
	seen := make(map[string]bool)
	for _, name := range queues {
		if group := groupName(name); !seen[group] {
			seen[group] = true
			plan, err := a.Recover(cmd.Context(), status.RecoverRequest{Group: group}, true)
			if err != nil {
				return fmt.Errorf("%s: %w", group, err)
			}
			plans = append(plans, plan)
		}
	}
	out := o.report()
	for _, p := range plans {
		printQueuePlan(out, p)
	}
	if o.dry {
		fmt.Fprintln(out, "Dry run: nothing was changed.")
		return printIfJSON(o, plans)
	}
	if err := terminal.Confirm(o.yes, "Give up the other replicas for good, and accept the loss?"); err != nil {
		return err
	}
	for i, p := range plans {
		if plans[i], err = a.Recover(cmd.Context(), status.RecoverRequest{Group: p.Group, Plan: p.Plan}, false); err != nil {
			return fmt.Errorf("%s: %w", p.Group, err)
		}
		fmt.Fprintf(out, "%s continues on %s with one replica\n", p.Group, p.Keep)
	}
	fmt.Fprintf(out, "A queue grows back when enough nodes run. If no node is spare, start the lost ones or run\n"+
		"`%s node replace NAME`. Until then, a publish that wants replicated:N may be stored\n"+
		"on one node only, and then ends with E1014.\n", wording.Self())
	return printIfJSON(o, plans)
}

func printIfJSON[T any](o *recoverFlags, v T) error {
	if !o.json {
		return nil
	}
	return wording.WriteJSON(os.Stdout, v)
}

// survivorColumns heads the table of what the survivors hold.
const survivorColumns = "GROUP\tNODE\tTERM\tLAST ENTRY\tMESSAGES\tNEXT OFFSET\tPLAN"

func printQueuePlan(out io.Writer, p *status.RecoverResponse) {
	table := tabwriter.NewWriter(out, 0, 8, 2, ' ', 0)
	w := visibleWriter{table} // a column's width counts the escapes
	fmt.Fprintln(w, survivorColumns)
	for _, r := range p.Replicas {
		if r.Why != "" {
			fmt.Fprintf(w, "%s\t%s\t-\t-\t-\t-\tgive up: %s\n", p.Group, r.Node, r.Why)
			continue
		}
		fmt.Fprintf(w, "%s\t%s\t%d\t%d\t%d\t%s\t%s\n", p.Group, r.Node, r.Term, r.Index, r.Messages,
			nextOffsetOf(p.Group, r.NextOffset), keepOrAside(r.Node == p.Keep))
	}
	_ = table.Flush() // a write error shows on the next write, or at exit
	fmt.Fprintf(out, "\nMay be lost:\n  %s: %s\n\n", p.Group, p.Loss)
}

// nextOffsetOf formats the next offset of a group. A pool has none, because each of its queues has its own.
func nextOffsetOf(group string, offset uint64) string {
	if isPoolGroup(group) {
		return "-"
	}
	return fmt.Sprint(offset)
}

func keepOrAside(keep bool) string {
	if keep {
		return "keep"
	}
	return "set aside"
}

// directoriesReport is the JSON output of quorum recover --config.
type directoriesReport struct {
	*broker.RecoveryPlan
	DryRun bool `json:"dryRun"`
}

// recoverDirectories recovers the whole cluster in the data directories of stopped nodes.
func recoverDirectories(ctx context.Context, o *recoverFlags) (err error) {
	if runtime.GOOS != "linux" {
		return errors.New("--config reads a node's data directory, which needs Linux; run it on that node's host")
	}
	if o.save != "" && (len(o.configs) > 1 || len(o.surveys) > 0) {
		return errors.New("--save-survey takes one --config and no --survey")
	}
	var r broker.Recovery
	defer func() { err = errors.Join(err, r.Close()) }()
	if err := server.AddSurvivors(&r, o.configs, o.surveys, !o.dry && o.save == ""); err != nil {
		return fmt.Errorf("%w; nothing was changed", err)
	}
	if o.save != "" {
		return saveSurvey(&r, o)
	}
	plan, begun, err := r.Plan()
	if err != nil {
		return exit.Errorf(exit.Refused, "%w; nothing was changed", err)
	}
	out := o.report()
	printClusterPlan(out, plan)
	if !begun {
		if err := admitRecovery(ctx, &r, plan, o); err != nil {
			return exit.Errorf(exit.Refused, "%w; nothing was changed", err)
		}
	}
	switch {
	case o.dry && begun:
		fmt.Fprintln(out, "Dry run: this plan was confirmed before, and nothing was changed now.")
	case o.dry:
		fmt.Fprintln(out, "Dry run: nothing was changed.")
	default:
		const question = "Continue the cluster from these survivors, and accept the loss?"
		if err := terminal.Confirm(o.yes || begun, question); err != nil {
			return err
		}
		if err := r.Apply(); err != nil {
			return exit.Errorf(exit.Storage, "%w; remove the cause and run the same command again", err)
		}
		printNextSteps(out, plan, len(o.configs))
	}
	return printIfJSON(o, directoriesReport{plan, o.dry})
}

// saveSurvey writes the survey of the only directory. It overwrites no file.
func saveSurvey(r *broker.Recovery, o *recoverFlags) error {
	b, err := r.Survey(0)
	if err != nil {
		return err
	}
	f, err := os.OpenFile(o.save, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%s exists; remove it, or choose another name", o.save)
	} else if err != nil {
		return err
	}
	_, err = f.Write(b)
	if err = errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, os.Remove(o.save))
	}
	if !o.json {
		fmt.Printf("Wrote %s. Copy it to the host of every survivor, and name it there with --survey.\n", o.save)
	}
	return printIfJSON(o, map[string]string{"survey": o.save})
}

// admitRecovery refuses a plan while the cluster can continue without loss.
func admitRecovery(ctx context.Context, r *broker.Recovery, plan *broker.RecoveryPlan, o *recoverFlags) error {
	if plan.Majority && !o.copies {
		return errors.New("the survivors are a majority of the control group, so start them; if their directories are " +
			"copies, or a queue cannot be recovered in the running cluster, add --copies")
	}
	return r.Check(ctx)
}

func printClusterPlan(out io.Writer, p *broker.RecoveryPlan) {
	var survivors, lost []string
	for _, m := range p.Survivors {
		survivors = append(survivors, m.Name)
	}
	for _, m := range p.Lost {
		lost = append(lost, m.Name)
	}
	fmt.Fprintf(out, "Plan:       %s\nSurvivors:  %s\nRemoved:    %s\n\n", p.ID, namesOrNone(survivors), namesOrNone(lost))
	groups := append([]broker.RecoveryGroup{p.Control}, p.Queues...)
	table := tabwriter.NewWriter(out, 0, 8, 2, ' ', 0)
	w := visibleWriter{table} // a column's width counts the escapes
	fmt.Fprintln(w, survivorColumns)
	for _, g := range groups {
		if len(g.Copies) == 0 {
			fmt.Fprintf(w, "%s\t-\t-\t-\t-\t-\tno survivor has it\n", g.Name)
		}
		for _, c := range g.Copies {
			fmt.Fprintf(w, "%s\t%s\t", g.Name, c.Node)
			switch plan := keepOrAside(c.Node == g.Keep); {
			case c.Damage != "":
				fmt.Fprintf(w, "-\t-\t-\t-\t%s: %s\n", plan, c.Damage)
			case g.Name == status.ControlName:
				fmt.Fprintf(w, "%d\t%d\t-\t-\t%s\n", c.Term, c.Index, plan)
			default:
				fmt.Fprintf(w, "%d\t%d\t%d\t%s\t%s\n", c.Term, c.Index, c.Messages, nextOffsetOf(g.Name, c.NextOffset), plan)
			}
		}
	}
	for _, c := range p.Unlisted {
		fmt.Fprintf(w, "uid %d\t%s\t%d\t%d\t%d\t%d\tset aside: the kept control log has no such queue\n", c.Group, c.Node,
			c.Term, c.Index, c.Messages, c.NextOffset)
	}
	_ = table.Flush() // a write error shows on the next write, or at exit
	fmt.Fprintln(out, "\nMay be lost:")
	for _, g := range groups {
		fmt.Fprintf(out, "  %s: %s\n", g.Name, g.Loss)
	}
	fmt.Fprintln(out)
}

func namesOrNone(names []string) string {
	if len(names) == 0 {
		return "none"
	}
	return strings.Join(slices.Sorted(slices.Values(names)), ", ")
}

func printNextSteps(out io.Writer, p *broker.RecoveryPlan, here int) {
	fmt.Fprintln(out, "Recovered. Next:")
	if here < len(p.Survivors) {
		fmt.Fprintf(out, "  - Run the same command for the other survivors. It must show the plan %s.\n", p.ID)
	}
	fmt.Fprintf(out, "  - Start %s.\n", p.Control.Keep)
	if len(p.Survivors) > 1 {
		fmt.Fprintf(out, "  - Start the other survivors. They wait for %s.\n", p.Control.Keep)
	}
	if len(p.Lost) > 0 {
		fmt.Fprintf(out, "  - Add a node for each removed one: %s node add NAME=HOST:PORT --out DIR\n", wording.Self())
	}
	fmt.Fprintf(out, "  - Wait until every queue has its replicas again: %s status --wait healthy\n", wording.Self())
}
