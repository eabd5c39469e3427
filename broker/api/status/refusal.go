package status

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"weida/broker/control"
	"weida/broker/control/kinds"
	"weida/broker/wire"
	"weida/internal/text/shell"
)

// ErrorBody is the body of every refusal.
type ErrorBody struct {
	Code    string `json:"code"`    // as E5001
	Name    string `json:"name"`    // of the code
	Message string `json:"message"` // for people: what happened, what it means, what to do
	Detail  string `json:"detail"`  // what is particular to the case
	Retry   string `json:"retry"`   // a wire.Retry
	Field   string `json:"field"`   // path of the first wrong field, as spec.replicas
	Now     any    `json:"now"`     // the current resource, or nil

	Outcome string `json:"outcome,omitempty"` // refused, for a publish
}

// Refusal is an ErrorBody with its cause. It is what a node sends for a refused request.
type Refusal struct {
	ErrorBody
	Cause Cause  `json:"cause,omitempty"`
	Harms []Harm `json:"harms,omitempty"` // of wire.NeedsConsent
}

// Cause tells apart refusals that have the same code and call for different reactions. Most refusals have none.
type Cause string

// The causes.
const (
	// CauseVersionMismatch means that the resource does not have the expected version. The message names the versions.
	CauseVersionMismatch Cause = "version_mismatch"
	// CauseDeadLetterTooWeak means that the queue is the dead-letter queue of another one, whose evidence is stronger
	// than the spec would give.
	CauseDeadLetterTooWeak Cause = "dead_letter_too_weak"
	// CauseSpecNeedsUpgrade means that the queue's spec, or an exchange, needs a higher cluster version.
	CauseSpecNeedsUpgrade Cause = "spec_needs_upgrade"
	// CauseUnknownPath means that the node has no route with the request's path.
	CauseUnknownPath Cause = "unknown_path"
)

// CauseOf returns the cause of the registry's refusal of a mutation, or "". The cause is derived, because the refusal
// does not carry one.
func CauseOf(m control.Mutation, e *control.Error) Cause {
	switch {
	case e.Reason == control.Conflict && m.Expected != nil:
		return CauseVersionMismatch
	case kinds.Of(m.Kind).Rule && e.Reason == control.Unsafe:
		return CauseSpecNeedsUpgrade
	case m.Queue == nil:
	case e.Reason == control.Unsafe: // nothing but the cluster version makes a queue's spec unsafe
		return CauseSpecNeedsUpgrade
	case e.Field == "spec.replicas" || e.Field == "spec.durability":
		m.At = 1                 // the node sets the time later
		if m.Validate() == nil { // the field is valid by itself, so another queue is the obstacle
			return CauseDeadLetterTooWeak
		}
	}
	return ""
}

func refuse(code wire.Code, format string, args ...any) error {
	return &wire.Error{Code: code, Detail: fmt.Sprintf(format, args...)}
}

func unsafe(format string, args ...any) error { return refuse(wire.Unsafe, format, args...) }

func noSuchNode(name string) error { return refuse(wire.NoSuchResource, "Node %q", Clip(name)) }

// Clip shortens text from a request that an error repeats, at a character boundary.
func Clip(s string) string {
	const most = 80
	if len(s) <= most {
		return s
	}
	cut := most
	for !utf8.RuneStart(s[cut]) {
		cut--
	}
	return s[:cut] + "…"
}

// counted returns a number with its noun, as "1 voter" or "3 voters".
func counted(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// firstOf names the first of n things, and counts them if there are several.
func firstOf(first string, n int, noun string) string {
	if n == 1 {
		return noun + " " + first
	}
	return fmt.Sprintf("%s (the first is %s)", counted(n, noun), first)
}

// shellWord quotes a name for a suggested command, if a shell would split or expand it.
func shellWord(name string) string {
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-./"
	if strings.Trim(name, plain) == "" {
		return name
	}
	return shell.Quote(name)
}
