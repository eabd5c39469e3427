package main

import (
	"context"
	"fmt"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"weida/broker/api/adminclient"
	"weida/broker/api/harm"
	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/cmd/weida/internal/apply"
	"weida/cmd/weida/internal/terminal"
)

// This file gets the user's consent to what a command would destroy or weaken.

func yesFlag(cmd *cobra.Command) *bool {
	return cmd.Flags().Bool("yes", false, "go on although this destroys or weakens something")
}

// review holds the flags with which `apply` and `delete` need not ask.
type review struct {
	yes            *bool
	takeOver, stop bool
}

func (r *review) addFlags(cmd *cobra.Command) {
	r.yes = yesFlag(cmd)
	cmd.Flags().BoolVar(&r.takeOver, "take-over", false, "keep the bindings, dead letters and connectors that a client "+
		"has set up working, on your behalf")
	cmd.Flags().BoolVar(&r.stop, "stop", false, "let those stop instead")
	cmd.MarkFlagsMutuallyExclusive("take-over", "stop")
}

// manifests marks the manifests whose harms the user accepts, and fails unless that is all which have some.
func (r *review) manifests(ctx context.Context, a *adminclient.Client, all []*adminclient.Manifest,
	verb control.Verb, o *adminclient.ChangeOptions,
) error {
	o.TakeOver, o.Stop = r.takeOver, r.stop
	if *r.yes || o.DryRun {
		for _, m := range all {
			m.Consented = true
		}
		return nil
	}
	asked := *o
	if verb == control.Create {
		asked.Expected = new(uint64)
	}
	found, _ := apply.Review(ctx, a, all, asked) // the apply reports the error, and the node refuses what lacks consent
	var lines []string
	var stops, others bool
	for _, f := range found {
		lines = append(lines, f.Lines()...)
		f.Manifest.Consented, f.Manifest.Shown = true, f.Harms
		isOther := func(h status.Harm) bool { return f.Manifest.Kind != control.KindClient || h.Kind != status.HarmRoute }
		others = others || slices.ContainsFunc(f.Harms, isOther)
		stops = stops || slices.ContainsFunc(f.Harms, func(h status.Harm) bool { return !isOther(h) })
	}
	if !stops || !terminal.Is(os.Stdin) {
		return terminal.Consent(lines, "Apply all the same?")
	}
	printLines(lines)
	choice, err := terminal.Choose("Take over what would stop, so that it keeps working, or stop it?", "take over", "stop")
	o.TakeOver = choice == "take over"
	if err == nil && others {
		return terminal.Confirm(false, "Apply the rest all the same?")
	}
	return err
}

// deletions has an entry for each resource whose deletion the user has agreed to, with the harms that were shown.
func (r *review) deletions(ctx context.Context, a *adminclient.Client, kind control.Kind, names []string,
	o adminclient.DeleteOptions,
) (map[string][]status.Harm, error) {
	consented := make(map[string][]status.Harm)
	if *r.yes || o.DryRun {
		for _, name := range names {
			consented[name] = nil
		}
		return consented, nil
	}
	var lines []string
	var together []status.Review
	if kind == control.KindDefinition && len(names) > 1 {
		together, _ = a.ReviewDeletions(ctx, names) // after an error they are reviewed one by one
	}
	for i, name := range names {
		var harms []status.Harm
		var err error
		if together != nil {
			harms = together[i].Harms
		} else if harms, err = a.ReviewDelete(ctx, kind, name, o); apply.IsUnanswered(err) {
			break // the deletion reports it, and the node refuses what lacks consent
		}
		if len(harms) > 0 {
			lines = append(lines, about(kind, name, harm.Verdict{Harms: harms}.Sentences())...)
			consented[name] = harms
		}
	}
	return consented, terminal.Consent(lines, "Delete all the same?")
}

// withConsent runs a change that the node refuses as a whole if it has harms. It then asks, and runs it again.
func withConsent(ctx context.Context, yes bool, question string, change func(context.Context) error) error {
	if yes {
		return change(adminclient.WithConsent(ctx))
	}
	err := change(ctx)
	harms := adminclient.HarmsOf(err)
	if len(harms) == 0 {
		return err
	}
	if err := terminal.Consent(harm.Verdict{Harms: harms}.Sentences(), question); err != nil {
		return err
	}
	return change(adminclient.WithConsent(ctx, harms...))
}

// consentTo prints a verdict, and asks if it has harms.
func consentTo(v harm.Verdict, yes bool, question string) error {
	if yes || len(v.Harms) == 0 {
		printWarnings(v.Sentences())
		return nil
	}
	return terminal.Consent(v.Sentences(), question)
}

// about puts a resource's name before each sentence.
func about(kind control.Kind, name string, sentences []string) (lines []string) {
	for _, text := range sentences {
		lines = append(lines, wording.Resource(kind, name)+": "+wording.Printable(text))
	}
	return lines
}

func printLines(lines []string) {
	for _, line := range lines {
		fmt.Fprintln(os.Stderr, wording.Visible(line))
	}
}
