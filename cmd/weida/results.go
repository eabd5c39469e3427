package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"

	"weida/broker/api/adminclient"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/cmd/weida/internal/exit"
)

// resultPrinter prints the result for each resource and tracks the worst exit status.
type resultPrinter struct {
	out     io.Writer
	json    bool
	printed int
	worst   int
}

// resultLine is one result as JSON.
type resultLine struct {
	Kind     control.Kind    `json:"kind"`
	Name     string          `json:"name"`
	Result   string          `json:"result"` // such as created, unchanged or refused
	Code     string          `json:"code,omitempty"`
	Detail   string          `json:"detail,omitempty"`
	Resource json.RawMessage `json:"resource"` // current state
}

// print prints one result. It returns false if trying further resources is pointless.
func (r *resultPrinter) print(k control.Kind, name, result string, it *adminclient.Resource, err error) bool {
	r.printed++
	if len(name) > control.NameMax {
		name = wording.Name(name)
	}
	line := resultLine{Kind: k, Name: name, Result: result}
	if it != nil {
		line.Resource = it.JSON
	}
	if err != nil {
		line.Result, line.Code, line.Detail = failed(err), codeOf(err), err.Error()
		if refused, ok := errors.AsType[*adminclient.Error](err); ok {
			line.Detail = refused.Message
			if refused.Now != nil {
				line.Resource = refused.Now.JSON
			}
		}
		r.worst = exit.Worse(r.worst, exit.Status(err))
		if !r.json {
			fmt.Fprintf(os.Stderr, "%s %s: %s\n", wording.Resource(k, name), line.Result, wording.Error(err))
		}
	}
	switch {
	case r.json:
		if err := wording.WriteJSON(r.out, line); err != nil {
			fmt.Fprintf(os.Stderr, "weida: %v\n", err)
			r.worst = exit.Worse(r.worst, exit.Usage)
			return false
		}
	case err == nil:
		fmt.Fprintf(r.out, "%s/%s %s\n", adminclient.Word(k), wording.Visible(name), result)
		if it != nil && !it.Changed { // after a change, the conditions are still stale
			warn(it)
		}
	}
	return err == nil || exit.Status(err) != exit.Unreachable
}

// gaveUp reports whether a wait failed because no node is reachable. If so, it prints that the remaining changes are
// still committed.
func (r *resultPrinter) gaveUp(a *adminclient.Client, err error, left int) bool {
	if err == nil || exit.Status(err) != exit.Unreachable {
		return false
	}
	fmt.Fprintf(os.Stderr, "lost contact with the node at %s; committed changes not waited for: %d; "+
		"they will still take effect\n", a.Address(), left)
	r.worst = exit.Worse(r.worst, exit.Unreachable)
	return true
}

// follow prints a second result for a resource, without counting it again.
func (r *resultPrinter) follow(k control.Kind, name, result string, it *adminclient.Resource, err error) {
	r.printed--
	r.print(k, name, result, it, err)
}

// warn prints a resource's conditions.
func warn(it *adminclient.Resource) {
	for _, c := range it.Status.Conditions {
		fmt.Fprintf(os.Stderr, "  %s/%s: %s\n", adminclient.Word(it.Kind), wording.Visible(it.Metadata.Name),
			wording.Visible(conditionText(it.Kind, c)))
	}
}

// end returns the worst result as an exit status. Its message has already been printed.
func (r *resultPrinter) end(ctx context.Context, total int) error {
	if r.printed < total {
		fmt.Fprintf(os.Stderr, "the other %d were not tried\n", total-r.printed)
	}
	if r.worst == 0 && ctx.Err() != nil {
		return exit.Errorf(exit.Usage, "interrupted; the remaining resources were not sent")
	}
	return exit.Silent(r.worst)
}

// failed names the result of a failed request.
func failed(err error) string {
	switch exit.Status(err) {
	case exit.Indeterminate:
		return "indeterminate"
	case exit.Unreachable:
		return "not sent"
	case exit.Refused:
		return "refused"
	}
	return "failed"
}

// codeOf returns an error's code, such as E1003, or "" if it has none.
func codeOf(err error) string {
	if refused, ok := errors.AsType[*wire.Error](err); ok {
		return fmt.Sprintf("E%d", uint64(refused.Code))
	}
	return ""
}
