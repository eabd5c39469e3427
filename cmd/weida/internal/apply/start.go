package apply

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"weida/broker/api/adminclient"
	"weida/broker/api/wording"
	"weida/broker/control"
)

// AtStart applies manifests, and waits until their queues are ready. It keeps the bindings of applications. It changes
// nothing if a manifest has harms, unless ctx has the consent to them.
func AtStart(ctx context.Context, a *adminclient.Client, all []*adminclient.Manifest, log io.Writer) (err error) {
	if all, err = Convert(ctx, a, all); err != nil {
		return err
	}
	if !adminclient.HasConsent(ctx) {
		found, err := ReviewKeepingBindings(ctx, a, all)
		if err != nil {
			return err
		}
		var lines []string
		for _, f := range found {
			lines = append(lines, f.Lines()...)
		}
		if len(lines) > 0 {
			return fmt.Errorf("%s\nno manifest was applied; if that is meant, use --yes", strings.Join(lines, "\n"))
		}
	}
	note := func(m *adminclient.Manifest, _ *adminclient.Resource, refused error) bool {
		if refused != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", wording.Resource(m.Kind, m.Name), refused))
		}
		return true
	}
	applied := KeepingBindings(ctx, a, all, note)
	for _, text := range SpecWarnings(applied) {
		fmt.Fprintln(log, "weida: warning: "+wording.Visible(text))
	}
	wait := NewWait(a, func(it *adminclient.Resource) {
		line := "weida: still waiting for " + wording.Resource(it.Kind, it.Metadata.Name)
		for _, c := range it.Status.Conditions {
			line += "; " + wording.Printable(c.Message)
		}
		fmt.Fprintln(log, line)
	})
	for i, it := range applied {
		if err == nil && it.Kind == control.KindQueue {
			_, err = wait.Ready(ctx, it, len(applied)-i)
		}
	}
	return err
}
