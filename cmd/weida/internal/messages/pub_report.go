package messages

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"

	"weida/broker/api/pubresult"
	"weida/broker/api/wording"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/cmd/weida/internal/exit"
	"weida/cmd/weida/internal/terminal"
	"weida/internal/host/wait"
)

// pubReport prints publish results in sequence order and tracks the worst outcome.
type pubReport struct {
	queue string // or the exchange
	json  bool
	first uint64 // sequence of the first message
	// number is the word for a sequence number in the output: "sequence" with a producer id, and otherwise "message",
	// because it then counts only within this run.
	number string
	lost   uint64 // the lowest sequence that the queue confirmed and then lost, or 0; it is set before end
	bar    *terminal.Bar
	now    func() time.Time
	start  time.Time
	out    *bufio.Writer // of standard output
	stderr io.Writer     // standard error
	copies *copyTally    // nil unless the run publishes to an exchange; its contents are guarded by mu
	retry  string        // how to complete a partial message

	mu      sync.Mutex
	next    uint64                   // guarded by mu; sequence to print next
	early   map[uint64]client.Result // guarded by mu
	counts  map[client.Outcome]int   // guarded by mu
	repeats uint64                   // guarded by mu
	last    client.Result            // guarded by mu
	// evidence of the last message that has some; guarded by mu
	evidence wire.Evidence
	current  resultRun       // guarded by mu; text only
	printed  map[string]bool // guarded by mu; error texts already printed, at most printedMax
	failure  error           // guarded by mu; the first output error

	stop  chan struct{}
	ended sync.WaitGroup
}

// resultRun is a run of consecutive messages with the same failure.
type resultRun struct {
	first, last uint64
	outcome     client.Outcome
	text        string // "" if there is no run
	since       time.Time
}

// printedMax limits the error texts remembered to suppress repeats.
const printedMax = 64

// runMax is how long a line may be held back while its run grows.
const runMax = time.Second

func newPubReport(queue string, json bool, total int64, first uint64) *pubReport {
	return &pubReport{
		queue: queue, json: json, first: first, number: "message",
		bar: terminal.NewBar("published", total), now: time.Now, start: time.Now(),
		out: bufio.NewWriterSize(os.Stdout, 64<<10), stderr: os.Stderr, next: first,
		early: make(map[uint64]client.Result), counts: make(map[client.Outcome]int), printed: make(map[string]bool),
		stop: make(chan struct{}),
	}
}

// numbered selects the word for sequence numbers.
func (r *pubReport) numbered(producer string) {
	if producer != "" {
		r.number = "sequence"
	}
}

// routed prepares the report for an exchange, if the run publishes to one.
func (r *pubReport) routed(f *PubOptions) {
	if f.ToExchange {
		r.copies, r.retry = &copyTally{byQueue: make(map[string]*queueTally)}, f.retryHint()
	}
}

// label names the queue or the exchange in the text output.
func (r *pubReport) label() string {
	if r.copies != nil {
		return wording.Resource(control.KindExchange, r.queue)
	}
	return wording.Visible(r.queue)
}

// begin flushes results periodically until end.
func (r *pubReport) begin() { r.ended.Go(r.run) }

// reportDelay is how long a result may be buffered.
const reportDelay = 50 * time.Millisecond

func (r *pubReport) run() {
	wait.Every(r.stop, reportDelay, r.show)
}

func (r *pubReport) show() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.current.text != "" && r.now().Sub(r.current.since) >= runMax {
		r.flushRun()
	}
	r.failure = cmp.Or(r.failure, r.out.Flush())
}

func (r *pubReport) result(res client.Result) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.early[res.Seq] = res
	for {
		res, ok := r.early[r.next]
		if !ok {
			return
		}
		delete(r.early, r.next)
		r.next++
		r.counts[res.Outcome]++
		if res.Repeat {
			r.repeats++
		}
		r.last = res
		if !res.Evidence.IsZero() {
			r.evidence = res.Evidence
		}
		r.failure = cmp.Or(r.failure, r.print(res))
	}
}

func (r *pubReport) print(res client.Result) error {
	if res.Err != nil && len(r.printed) < printedMax {
		r.printed[res.Err.Error()] = true
	}
	if !r.json {
		r.printText(res)
		return nil
	}
	if r.copies != nil {
		return wording.WriteJSON(r.out, pubresult.ExchangeResultOf(r.queue, res))
	}
	return wording.WriteJSON(r.out, pubresult.PublishResultOf(r.queue, res))
}

// printText prints failures, with one line for each run of equal ones.
func (r *pubReport) printText(res client.Result) {
	if r.copies != nil {
		r.copies.add(res)
	}
	if res.Outcome == client.OK {
		r.flushRun()
		return
	}
	a, text, now := &r.current, wording.Visible(res.Err.Error()), r.now()
	if a.text != text || a.outcome != res.Outcome {
		r.flushRun()
		*a = resultRun{first: res.Seq, outcome: res.Outcome, text: text, since: now}
	}
	a.last = res.Seq
	if now.Sub(a.since) >= runMax {
		r.flushRun()
	}
}

func (r *pubReport) flushRun() {
	a := r.current
	r.current = resultRun{}
	switch {
	case a.text == "":
	case a.first == a.last:
		fmt.Fprintf(r.stderr, "%s: %s %d %s: %s\n", r.label(), r.number, a.first, a.outcome, a.text)
	default:
		of := ""
		if r.number != "message" {
			of = r.number + "s "
		}
		fmt.Fprintf(r.stderr, "%s: %d messages, %s%d to %d, %s: %s\n", r.label(), a.last-a.first+1, of, a.first,
			a.last, a.outcome, a.text)
	}
}

// end prints the summary and returns the exit status of the worst outcome.
func (r *pubReport) end(err error) error {
	r.bar.Done()
	close(r.stop)
	r.ended.Wait()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.flushRun()
	total := 0
	for _, n := range r.counts {
		total += n
	}
	switch {
	case r.json:
	case r.copies != nil && (r.counts[client.OK] > 0 || len(r.copies.byQueue) > 0):
		fmt.Fprintln(r.out, r.exchangeSum(total)+r.copies.lines(total))
	case r.counts[client.OK] > 0:
		fmt.Fprintln(r.out, r.sum(total)+wording.UnlessZero(" · the queue then lost some, from sequence %d on", r.lost))
	}
	if r.counts[client.Partial] > 0 {
		err = errors.Join(err, errors.New(r.retry))
	}
	if r.lost != 0 {
		err = errors.Join(err, fmt.Errorf("the queue lost confirmed messages from sequence %d on, and they were not sent "+
			"again; a consumer may have received some before; `%s describe queue %s` says more", r.lost, wording.Self(),
			wording.ShellQuote(r.queue)))
	}
	err = errors.Join(r.unprinted(err), r.failure, r.out.Flush())
	worst := 0
	switch {
	case r.counts[client.Indeterminate] > 0 || r.lost != 0:
		worst = exit.Indeterminate
	case r.counts[client.Partial] > 0:
		worst = exit.Partial
	case r.counts[client.BelowRequest] > 0:
		worst = exit.Below
	case r.counts[client.Refused] > 0:
		worst = exit.Refused
	}
	if worst > 0 {
		return exit.With(worst, err)
	}
	return err
}

// unprinted returns the parts of err that have not been printed yet, each once.
func (r *pubReport) unprinted(err error) error {
	var left []error
	for _, e := range wording.Flatten(err) {
		cause := e
		var unsent *unsentError
		if errors.As(e, &unsent) {
			cause = unsent.err
		}
		if r.known(cause) {
			if unsent == nil {
				continue
			}
			e = errors.New(unsent.what())
		}
		r.printed[cause.Error()] = true
		left = append(left, e)
	}
	return errors.Join(left...)
}

// known reports whether err has been printed, alone or inside another error.
func (r *pubReport) known(err error) bool {
	for text := range r.printed {
		if strings.Contains(text, err.Error()) {
			return true
		}
	}
	return false
}

func (r *pubReport) sum(total int) string {
	took := time.Since(r.start)
	if total == 1 {
		if !r.last.Committed {
			return fmt.Sprintf("%s  %s · %s", r.label(), words(r.last.Evidence), short(r.last.Latency))
		}
		line := fmt.Sprintf("%s/%d  %s · term %d · %s", r.label(), r.last.Offset, words(r.last.Evidence),
			r.last.Term, short(r.last.Latency))
		if r.last.Repeat {
			line += " · " + repeatNote
		}
		return line
	}
	last := ""
	if r.copies == nil || !r.evidence.IsZero() {
		last = " · the last: " + words(r.evidence)
	}
	return fmt.Sprintf("%s  %d messages: %s%s · %s, %.0f/s%s", r.label(), total, outcomeCounts(r.counts), last,
		short(took), float64(total)/took.Seconds(), repeatCount(r.repeats))
}

// exchangeSum is sum for an exchange.
func (r *pubReport) exchangeSum(total int) string {
	if total > 1 {
		return r.sum(total) + wording.UnlessZero(" · matched no queue and were not stored: %d", r.copies.unroutable)
	}
	result := string(r.last.Outcome)
	switch {
	case r.copies.unroutable > 0:
		return r.label() + "  matched no queue and was not stored"
	case r.last.Outcome == client.OK:
		result = words(r.last.Evidence)
	}
	return fmt.Sprintf("%s  %s · %s · %s", r.label(), result, wording.Amount(uint64(len(r.copies.byQueue)), "queue"),
		short(r.last.Latency))
}

const repeatNote = "a repeat, not stored again"

func repeatCount(n uint64) string {
	return wording.UnlessZero(" · repeats that were not stored again: %d", n)
}

func outcomeCounts(counts map[client.Outcome]int) string {
	return fmt.Sprintf("%d ok, %d refused, %d below request, %d indeterminate", counts[client.OK], counts[client.Refused],
		counts[client.BelowRequest], counts[client.Indeterminate]) +
		wording.UnlessZero(", %d partial", uint64(counts[client.Partial]))
}

func words(e wire.Evidence) string { return strings.ReplaceAll(e.String(), ":", " ") }

func short(d time.Duration) string {
	if d < time.Second {
		return fmt.Sprintf("%.1f ms", float64(d.Microseconds())/1000)
	}
	return fmt.Sprintf("%.1f s", d.Seconds())
}
