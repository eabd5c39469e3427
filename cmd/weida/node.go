package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/cmd/weida/internal/exit"
	"weida/cmd/weida/internal/maintenance"
	"weida/cmd/weida/internal/setup"
)

func newNode() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "node add|replace|drain|undrain|remove",
		Short: "add, replace, drain or remove cluster nodes",
	}
	cmd.AddCommand(newNodeAdd(), newNodeReplace(),
		newNodeVerb(control.NodeDrain, "move replicas and leaderships away from a node",
			"The node stays a member and serves its remaining replicas. `get nodes` shows how many are left.",
			"weida node drain n3 --wait"),
		newNodeVerb(control.NodeUndrain, "allow replicas on a drained node again",
			"The node is considered for future placements. `rebalance` moves existing replicas back.",
			"weida node undrain n3"),
		newNodeVerb(control.NodeRemove, "remove a node from the cluster permanently",
			"The node's replicas move to other nodes, and its AMQP consumers finish their jobs. The node then exits.\n"+
				"Its key is no longer accepted, and its number is never reused.\n\n"+
				"Fails if a group would lose its majority of committed voters. A node that holds the only copy of a queue\n"+
				"must be drained first.",
			"weida node remove n3 --dry-run\n  weida node remove n3 --wait"))
	return cmd
}

func newNodeAdd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "add NAME=HOST:PORT --out DIR",
		Short: "add a node to the cluster",
		Long: "Adds a member, and writes the folder DIR/NAME with its key and node file. Copy it to the host and start\n" +
			"it with serve; the node is `joining` until then. After an interruption, run the same command again.\n\n" +
			"With --fingerprint in place of --out, it registers a key that exists, and writes nothing. That node needs\n" +
			"a node file with the cluster's seeds and the printed number.",
		Example: "  weida node add n4=10.0.0.4:7443 --out cluster\n" +
			"  weida node add n4 --fingerprint sha256:4f1c… --address 10.0.0.4:7443",
		Args: cobra.ExactArgs(1),
	}
	fingerprint := cmd.Flags().String("fingerprint", "",
		"fingerprint of the node's existing `KEY`, as printed by 'key show'")
	address := cmd.Flags().String("address", "", "`ADDRESS` (HOST:PORT) of the node's messaging port; by default the "+
		"node reports it when it joins")
	change := changeFlags(cmd)
	layout := addLayoutFlags(cmd, "`DIR` in which to create the node's folder")
	addZoneFlag(cmd, layout)
	return runWithOutput(cmd, func(args []string, asJSON bool) error {
		e := &setup.Enrolment{Verb: control.NodeAdd, Layout: layout, Change: change()}
		switch {
		case layout.Out != "" && *fingerprint != "":
			return errors.New("--out makes a new key, so it cannot be used with --fingerprint; nothing was changed")
		case layout.Out != "" && *address != "":
			return enrol(cmd, e, args[0]+"="+*address, asJSON)
		case layout.Out != "":
			return enrol(cmd, e, args[0], asJSON)
		case *fingerprint == "":
			return errors.New("node add needs --fingerprint for a key that exists, or NAME=HOST:PORT and --out DIR to " +
				"make one; nothing was changed")
		case layout.Data != "" || layout.Loopback:
			return errors.New("--data and --loopback-admin need --out; nothing was changed")
		case layout.Zones != nil:
			return errors.New("--zone needs --out; write `zone` into the node's own file; nothing was changed")
		case layout.HTTPS.Port != 0 || layout.HTTPS.Names != nil:
			return errors.New("--https-port and --https-name need --out; nothing was changed")
		}
		a, err := adminOf(cmd)
		if err != nil {
			return err
		}
		answer, err := a.AddNode(cmd.Context(), args[0], *fingerprint, *address, e.Change)
		r := &resultPrinter{out: os.Stdout, json: asJSON}
		r.printNodeChange(control.NodeAdd, args[0], e.Change.DryRun, answer, err)
		return r.end(cmd.Context(), 1)
	})
}

func addZoneFlag(cmd *cobra.Command, l *setup.Layout) {
	cmd.Flags().Func("zone", "the node's `ZONE`; a replaced node keeps its own by default", func(zone string) error {
		l.Zones = []string{zone}
		return nil
	})
}

func newNodeVerb(verb control.Verb, short, long, example string) *cobra.Command {
	cmd := &cobra.Command{
		Use: string(verb) + " NAME", Short: short, Long: long, Example: "  " + example, Args: cobra.ExactArgs(1),
		ValidArgsFunction: completeNames(control.KindNode),
	}
	change := changeFlags(cmd)
	wait, await, reached := new(bool), maintenance.WaitDrained, "drained"
	if verb == control.NodeDrain {
		wait = cmd.Flags().Bool("wait", false, "wait until the node has no queue replicas")
	}
	if verb == control.NodeRemove {
		wait = cmd.Flags().Bool("wait", false, "wait until the node has left the cluster")
		await, reached = maintenance.WaitRemoved, "gone"
	}
	return runWithAdmin(cmd, func(a *adminclient.Client, args []string, asJSON bool) error {
		ctx, name, o := cmd.Context(), args[0], change()
		answer, err := a.ChangeNode(ctx, verb, name, o)
		r := &resultPrinter{out: os.Stdout, json: asJSON}
		if !r.printNodeChange(verb, name, o.DryRun, answer, err) || !*wait || o.DryRun {
			return r.end(ctx, 1)
		}
		err = await(ctx, a, name, func(why string) {
			fmt.Fprintf(os.Stderr, "node/%s: the drain is blocked: %s; still waiting\n", name, wording.Visible(why))
		})
		if err != nil && ctx.Err() != nil {
			return errors.New("interrupted; the change is committed and will still take effect")
		}
		if !r.gaveUp(a, err, 1) {
			r.follow(control.KindNode, name, reached, nil, err)
		}
		return r.end(ctx, 1)
	})
}

// nodeResults names the result of each verb.
var nodeResults = map[control.Verb]string{
	control.NodeAdd: "added", control.NodeDrain: "draining", control.NodeUndrain: "undrained",
	control.NodeRemove: "removed", control.NodeReplace: "replaced",
}

// nodeResult names what a membership change did, or would do in a dry run.
func nodeResult(verb control.Verb, changed, dry bool) string {
	switch {
	case !changed:
		return "unchanged"
	case dry:
		return "would be " + nodeResults[verb]
	}
	return nodeResults[verb]
}

// printNodeChange prints the response to a membership change, and reports whether the change succeeded.
func (r *resultPrinter) printNodeChange(verb control.Verb, name string, dry bool, c *adminclient.NodeChange, err error,
) bool {
	if err != nil {
		r.print(control.KindNode, name, "", nil, err)
		return false
	}
	result := nodeResult(verb, c.Changed, dry)
	if number := c.Node.Metadata.UID; verb == control.NodeAdd && !r.json && number != 0 {
		result += fmt.Sprintf(", number %d", number)
	}
	printed := r.print(control.KindNode, name, result, c.Node, nil)
	switch {
	case r.json:
	case dry && verb == control.NodeDrain:
		printVerdict(r.out, &c.Verdict, "its only copy is there until another node has it")
	case dry:
		printVerdict(r.out, &c.Verdict, pauseAway)
	case verb == control.NodeAdd && c.Changed:
		fmt.Fprintln(os.Stderr, newAuthorityHint())
	case verb == control.NodeRemove && c.Changed:
		fmt.Fprintln(os.Stderr, "If the node runs, do not stop it. It exits once its replicas and clients have left.")
	}
	return printed
}

// pauseAway explains what stopping a node means for its single-replica queues.
const pauseAway = "its only copy is there: it is unavailable while the node is down"

// printVerdict prints a check's findings, then each affected single-replica queue with the text pause.
func printVerdict(out io.Writer, v *status.Verdict, pause string) {
	fmt.Fprint(out, wording.Findings(v.Findings))
	for _, name := range v.Pauses {
		if !strings.HasPrefix(name, status.PoolGroup("")) {
			name = status.QueueGroup(name)
		}
		fmt.Fprintf(out, "  %s: %s\n", wording.Visible(name), pause)
	}
}

const forceReplaceUsage = "replace a node that still answers, that has the only copy of a queue or of some messages, " +
	"or that a majority needs"

func newNodeReplace() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "replace NAME[=HOST:PORT] --out DIR",
		Short: "replace a node whose disk is lost or rolled back",
		Long: "Gives the member a new key, and writes the folder DIR/NAME with that key and a node file. Copy it to the\n" +
			"host and start it with serve. The node gets its replicas from the others. Its name, number and, unless\n" +
			"you give another, its address stay. The old key and the old data are never accepted again.\n\n" +
			"After an interruption, run the same command again.",
		Example: "  weida node replace n3 --out replacement\n  weida node replace n3=10.0.0.9:7443 --out replacement",
		Args:    cobra.ExactArgs(1), ValidArgsFunction: completeNames(control.KindNode),
	}
	e, change := &setup.Enrolment{Verb: control.NodeReplace}, changeFlags(cmd)
	e.Layout = addLayoutFlags(cmd, "`DIR` in which to create the node's folder (required)")
	addZoneFlag(cmd, e.Layout)
	cmd.Flags().BoolVar(&e.Force, "force", false, forceReplaceUsage)
	return runWithOutput(cmd, func(args []string, asJSON bool) error {
		if e.Layout.Out == "" {
			return errors.New("node replace needs --out DIR for the new key and node file; nothing was changed")
		}
		e.Change = change()
		return enrol(cmd, e, args[0], asJSON)
	})
}

// enrol runs `node add --out` or `node replace`. arg is NAME or NAME=HOST:PORT.
func enrol(cmd *cobra.Command, e *setup.Enrolment, arg string, asJSON bool) error {
	ctx := cmd.Context()
	if err := e.Prepare(ctx, remoteOf(cmd), arg); err != nil {
		return err
	}
	done, err := e.Run(ctx)
	if err != nil && exit.Status(err) == exit.Usage {
		return err
	}
	r := &resultPrinter{out: os.Stdout, json: asJSON}
	r.print(control.KindNode, done.Name, nodeResult(e.Verb, !done.Unchanged, e.Change.DryRun), done.Node, err)
	if err == nil && !asJSON && !e.Change.DryRun {
		printEnrolled(e.Verb, done)
	}
	if warning := done.HTTPSWarning(); err == nil && !e.Layout.HTTPS.Off && warning != "" {
		fmt.Fprintln(os.Stderr, "! "+warning)
	}
	for _, warning := range []string{e.NamesWarning(), e.AMQPWarning(), e.ZoneWarning(), e.SettingsWarning()} {
		if err == nil && warning != "" {
			fmt.Fprintln(os.Stderr, "! "+warning)
		}
	}
	if exit.Status(err) == exit.Indeterminate {
		fmt.Fprintf(os.Stderr, "the new key is kept in %s; run the same command again\n", done.Pending)
	}
	return r.end(ctx, 1)
}

func printEnrolled(verb control.Verb, e setup.Enrolled) {
	fmt.Printf("\nThe folder %s holds a secret key. Copy it to %s, and start the node there:\n"+
		"  %s serve --config %s\n", e.Folder, e.Host, wording.Self(), wording.ShellQuote(e.Config))
	if verb == control.NodeAdd && e.Members == 2 {
		fmt.Println("\nTwo nodes tolerate no failure, so it stays `joining` until you add and start a third.")
	}
	if verb == control.NodeAdd && e.Members == 3 {
		fmt.Printf("\nThe queues that have stated no replicas get three once it is a member. `%s status` then names those\n"+
			"of an earlier release, which keep one.\n", wording.Self())
	}
	if e.HTTPS != "" {
		fmt.Printf("\nIt serves %s, which the cluster's ca.pem verifies.\n", e.HTTPS)
	}
	fmt.Println("\n" + newAuthorityHint())
}

// newAuthorityHint tells the operator what a node's new key means for HTTP clients.
func newAuthorityHint() string {
	return fmt.Sprintf("HTTP clients of the api port cannot verify this node with their present CA file. Once the node "+
		"runs, write a new one and hand it out:\n  %s client ca > ca.pem", wording.Self())
}
