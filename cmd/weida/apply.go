package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"weida/broker/api/adminclient"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/cmd/weida/internal/apply"
	"weida/cmd/weida/internal/exit"
	"weida/cmd/weida/internal/manifest"
)

func newApply() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "apply -f FILE|DIR|-",
		Short: "create or update resources from files",
		Long: "Creates or updates the resources in YAML or JSON files. For a directory, all .yaml, .yml and .json\n" +
			"files are read. Applying the same file again changes nothing. Fields that a spec omits are reset to\n" +
			"their defaults, but a queue keeps its replicas and its priorityLevels.\n\n" +
			"If any file is invalid, nothing is sent. Otherwise every resource is tried, and the worst result\n" +
			"sets the exit status. Long lists are sent in parallel batches of one kind; results are printed in\n" +
			"input order, but a resource follows the definitions and the routes that it needs.\n\n" +
			"An exchange with spec.bindings gets exactly those bindings, after all other resources. Without that\n" +
			"field, or with spec.keepOtherBindings, it keeps the ones that it has.\n\n" +
			"The command asks before it deletes messages, weakens their copies or their order, ends a route, brings\n" +
			"back a revoked secret, or lets a policy limit a queue that the input lacks. Without a terminal it changes\n" +
			"nothing then, unless it has --yes.\n\n" +
			"The command returns once the changes are committed. Use --wait to wait until they take effect, and\n" +
			"`describe` to see why one is pending.",
		Example: "  weida apply -f orders.yaml\n  weida get queue orders -o yaml | weida apply -f -\n" +
			"  weida apply -f orders.yaml --expected-version 12",
		Args: cobra.NoArgs,
	}
	files := cmd.Flags().StringArrayP("file", "f", nil,
		"`FILE` or directory to read, or - for standard input; can be repeated")
	o, cut := putFlags(cmd, control.Apply), cutHistoryFlag(cmd)
	var r review
	r.addFlags(cmd)
	return runWithOutput(cmd, func(_ []string, asJSON bool) error {
		if len(*files) == 0 {
			return errors.New("apply needs -f FILE; nothing was changed")
		}
		all, err := readManifests(*files)
		if err != nil {
			return err
		}
		options := o()
		options.review, options.CutHistory = &r, *cut
		return putAll(cmd, all, options, asJSON)
	})
}

// readManifests reads files and directories, and names what it leaves out of the directories.
func readManifests(paths []string) ([]*adminclient.Manifest, error) {
	printWarnings(manifest.UnreadWarnings(paths))
	return manifest.Read(paths)
}

type putOptions struct {
	adminclient.ChangeOptions
	verb    control.Verb
	wait    bool
	timeout time.Duration // of the wait; 0 is none
	review  *review       // nil if the manifests can do no harm
}

// putFlags adds --expected-version, --wait, --timeout and --dry-run.
func putFlags(cmd *cobra.Command, verb control.Verb) func() putOptions {
	change := changeFlags(cmd)
	wait := cmd.Flags().Bool("wait", false, "wait until the changes take effect")
	timeout := cmd.Flags().Duration("timeout", 0, "with --wait: give up after this `TIME`; 0s waits forever")
	return func() putOptions { return putOptions{change(), verb, *wait, *timeout, nil} }
}

// putAll sends every resource and prints the results in order.
func putAll(cmd *cobra.Command, all []*adminclient.Manifest, o putOptions, asJSON bool) error {
	if o.Expected != nil && len(all) > 1 {
		return fmt.Errorf("--expected-version applies to one resource, but %d were given; nothing was changed; set "+
			"metadata.resourceVersion in each instead", len(all))
	}
	if o.timeout < 0 || o.timeout > 0 && !o.wait {
		return errors.New("--timeout requires --wait, and a time that is not negative; nothing was changed")
	}
	a, err := adminOf(cmd)
	if err != nil {
		return err
	}
	ctx := cmd.Context()
	if all, err = apply.Convert(ctx, a, all); err != nil {
		return err
	}
	if o.verb == control.Apply {
		printWarnings(apply.RepeatWarnings(all))
		all = apply.WithoutRepeats(all, false)
	}
	if o.review != nil {
		if err := o.review.manifests(ctx, a, all, o.verb, &o.ChangeOptions); err != nil {
			return err
		}
	}
	r := &resultPrinter{out: os.Stdout, json: asJSON}
	show := func(m *adminclient.Manifest, it *adminclient.Resource, err error) bool {
		return r.print(m.Kind, m.Name, outcomeOf(it, o.DryRun), it, err)
	}
	applied := apply.Send(ctx, a, all, o.verb, o.ChangeOptions, show)
	printWarnings(append(apply.SpecWarnings(applied), apply.PolicyWarnings(ctx, a, applied)...))
	newDefaults := func(it *adminclient.Resource) bool { return it.Kind == control.KindQueueDefaults && it.Changed }
	if !o.DryRun && slices.ContainsFunc(applied, newDefaults) {
		hintOutdatedQueues(ctx, a)
	}
	if o.wait && !o.DryRun {
		if err := waitAll(ctx, a, applied, o.timeout, r); err != nil {
			return err
		}
	}
	return r.end(ctx, len(all))
}

// outcomeOf names what a change did, or would do in a dry run.
func outcomeOf(it *adminclient.Resource, dry bool) string {
	switch {
	case it == nil:
		return ""
	case dry && it.Changed && isNew(it):
		return "would be created"
	case dry && it.Changed:
		return "would be configured"
	case it.Created:
		return "created"
	case it.Changed:
		return "configured"
	}
	return "unchanged"
}

// isNew reports whether the change of a dry run would create its resource.
func isNew(it *adminclient.Resource) bool {
	if it.Kind == control.KindExchange {
		return it.Created
	}
	return it.Metadata.Generation == 1 && it.Metadata.UID == it.Metadata.ResourceVersion
}

// waitAll waits until the changes have taken effect, and prints each result.
func waitAll(ctx context.Context, a *adminclient.Client, applied []*adminclient.Resource, timeout time.Duration,
	r *resultPrinter,
) error {
	limited := ctx
	if timeout > 0 {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	wait := apply.NewWait(a, warn)
	for i, it := range applied {
		now, err := wait.Ready(limited, it, len(applied)-i)
		if err != nil && ctx.Err() != nil {
			return errors.New("interrupted; the change is committed and will still take effect")
		}
		if err != nil && limited.Err() != nil {
			fmt.Fprintf(os.Stderr, "%s/%s is not ready after %v; the changes are committed and can still take effect\n",
				adminclient.Word(it.Kind), wording.Visible(it.Metadata.Name), timeout)
			r.worst = cmp.Or(r.worst, exit.Unhealthy)
			break
		}
		if r.gaveUp(a, err, len(applied)-i) {
			break
		}
		r.follow(it.Kind, it.Metadata.Name, "ready", now, err)
	}
	return nil
}
