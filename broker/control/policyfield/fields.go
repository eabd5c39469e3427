// Package policyfield lists the plain fields of a queue's policy: the counts, sizes, durations and switches that the
// fixed layouts of the logs lack. One row gives a field its encodings and its cluster version in packages control and
// queue, its way from the one to the other, its flag, its text in `weida describe`, and its place in the web console
// and the reference. CONTRIBUTING.md has the recipe.
package policyfield

import (
	"regexp"
	"strings"

	"weida/broker/control/feature"
)

// Kind says how users write a value. The web console has the same names.
type Kind string

// The kinds.
const (
	Count    Kind = "count"    // a uint64
	Size     Kind = "size"     // a uint64 of bytes
	Duration Kind = "duration" // a control.Duration, and milliseconds in queue.Policy
	Switch   Kind = "flag"     // a bool
)

// Field is one plain field. Its zero value has no effect and is not stored.
type Field struct {
	Path    string // in the JSON of control.QueueSpec
	Kind    Kind
	Version uint32 // the cluster version that any other value needs
	// SpecTag identifies the field in the control log, and PolicyTag in the queue's log. Both rise and are never reused.
	SpecTag, PolicyTag uint8

	Usage  string // of the flag; a word in backquotes names the value
	Phrase string // in `weida describe`; %s stands for the value
	// These are for the console's form. Blank says what an empty input means. Hint is optional.
	Section, Label, Blank, Hint string
}

// All lists the fields in the order of their tags.
var All = []Field{
	{
		Path: "delivery.maxLength", Kind: Count, Version: feature.MaxLength, SpecTag: 1, PolicyTag: 5,
		Usage:   "keep at most `N` ready messages, and drop the oldest; 0 is no limit",
		Phrase:  "drops the oldest beyond %s ready messages",
		Section: "Limits", Label: "Drop the oldest beyond", Blank: "never; ready messages",
	},
	{
		Path: "delivery.maxLengthBytes", Kind: Size, Version: feature.MaxLength, SpecTag: 2, PolicyTag: 6,
		Usage: "likewise for `N` bytes of their bodies", Phrase: "drops the oldest beyond %s",
		Section: "Limits", Label: "Or beyond a size of", Blank: "never; such as 1GiB",
	},
	{
		Path: "delivery.groupConcurrency", Kind: Count, Version: feature.MessageGroups, SpecTag: 3, PolicyTag: 7,
		Usage:   "deliver at most `N` messages of one message group at once; 1 keeps each group in order",
		Phrase:  "group concurrency %s",
		Section: "Message groups", Label: "Messages of a group at once", Blank: "no groups",
		Hint: "With 1, the messages of each group are delivered in order.",
	},
	{
		Path: "limits.groupMessages", Kind: Count, Version: feature.MessageGroups, SpecTag: 4, PolicyTag: 8,
		Usage: "hold at most `N` messages of one message group", Phrase: "messages of a group %s",
		Section: "Message groups", Label: "Most messages of a group", Blank: "unlimited",
	},
	{
		Path: "delivery.maxLengthZero", Kind: Switch, Version: feature.ZeroLimits, SpecTag: 5, PolicyTag: 9,
		Usage: "set a maximum length of 0 ready messages", Phrase: "maximum length 0",
		Section: "Limits", Label: "Maximum length of 0",
	},
	{
		Path: "delivery.maxLengthBytesZero", Kind: Switch, Version: feature.ZeroLimits, SpecTag: 6, PolicyTag: 10,
		Usage: "set a maximum length of 0 bytes", Phrase: "maximum length 0 B",
		Section: "Limits", Label: "Maximum size of 0",
	},
	{
		Path: "delivery.ttlZero", Kind: Switch, Version: feature.ZeroLimits, SpecTag: 7, PolicyTag: 11,
		Usage: "let a message expire unless a consumer takes it at once", Phrase: "ttl 0",
		Section: "Delivery", Label: "Time to live of 0",
	},
	{
		Path: "delivery.rejectPublish", Kind: Switch, Version: feature.RejectPublish, SpecTag: 8, PolicyTag: 12,
		Usage: "at the maximum length, refuse new messages and drop none", Phrase: "refuses new messages at its length",
		Section: "Limits", Label: "Refuse instead of dropping",
	},
	{
		Path: "delivery.rejectPublishDlx", Kind: Switch, Version: feature.RejectPublish, SpecTag: 9, PolicyTag: 13,
		Usage:   "likewise, and make a dead letter of each that AMQP has published",
		Phrase:  "refuses and dead-letters new messages at its length",
		Section: "Limits", Label: "Refuse and dead-letter instead",
	},
	{
		Path: "delivery.keepUnroutable", Kind: Switch, Version: feature.UnroutableDrops, SpecTag: 10, PolicyTag: 14,
		Usage:   "keep a message beyond the maximum length also if no binding matches its dead letter",
		Phrase:  "keeps all unroutable dead letters",
		Section: "Dead-letter exchange", Label: "Keep all unroutable dead letters",
	},
	{
		Path: "history.age", Kind: Duration, Version: feature.History, SpecTag: 11, PolicyTag: 15,
		Usage: "keep messages for readers until `TIME` after their publish", Phrase: "history for %s",
		Section: "History", Label: "Keep messages for", Blank: "no limit; such as 7d",
		Hint: "With an age or a size, messages can be read again after workers have settled them.",
	},
	{
		Path: "history.bytes", Kind: Size, Version: feature.History, SpecTag: 12, PolicyTag: 16,
		Usage: "keep the newest `N` bytes of messages for readers", Phrase: "history of %s",
		Section: "History", Label: "Keep a size of", Blank: "no limit; such as 10GiB",
	},
	{
		Path: "stream", Kind: Switch, Version: feature.History, SpecTag: 13, PolicyTag: 17,
		Usage: "keep messages only for readers, and refuse workers; this cannot be changed", Phrase: "stream",
		Section: "History", Label: "Stream: readers only",
	},
	{
		Path: "delivery.failedRetryDelay", Kind: Duration, Version: feature.DelayedRetries, SpecTag: 14, PolicyTag: 18,
		Usage:   "in place of a backoff, delay a failed message by `TIME` for each of its failed attempts",
		Phrase:  "retries after %s for each failed attempt",
		Section: "Delivery", Label: "Retry delay after a failure", Blank: "none; instead of a backoff",
		Hint: "A message waits this long for each of its failed attempts.",
	},
	{
		Path: "delivery.returnedRetryDelay", Kind: Duration, Version: feature.DelayedRetries, SpecTag: 15, PolicyTag: 19,
		Usage:   "likewise, by at least `TIME`, for a message that AMQP's basic.nack has returned",
		Phrase:  "delays a returned message by %s",
		Section: "Delivery", Label: "Retry delay after basic.nack", Blank: "none",
	},
	{
		Path: "delivery.maxRetryDelay", Kind: Duration, Version: feature.DelayedRetries, SpecTag: 16, PolicyTag: 20,
		Usage: "let those two delays grow up to `TIME`; otherwise they are constant", Phrase: "retry delay at most %s",
		Section: "Delivery", Label: "Retry delays grow up to", Blank: "constant",
	},
}

// Name returns the last part of the path, after "history" for a limit of that. queue.Policy has a field of the name.
func (f Field) Name() string {
	if limit, ok := strings.CutPrefix(f.Path, "history."); ok {
		return "history" + strings.ToUpper(limit[:1]) + limit[1:]
	}
	return f.Path[strings.LastIndex(f.Path, ".")+1:]
}

var capital = regexp.MustCompile("[A-Z]")

// Flag returns the name of the flag of `weida create queue`.
func (f Field) Flag() string { return strings.ToLower(capital.ReplaceAllString(f.Name(), "-$0")) }
