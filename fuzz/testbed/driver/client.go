package driver

import (
	"encoding/json"
	"fmt"
)

// Options are those of all calls, under their names in JavaScript.
type Options struct {
	Token         string `json:"token,omitzero"`
	CAFile        string `json:"caFile,omitzero"`
	Proxy         string `json:"proxy,omitzero"`
	Want          string `json:"want,omitzero"`
	WithinMS      int    `json:"withinMs,omitzero"`
	TimeoutMS     int    `json:"timeoutMs,omitzero"`
	Concurrency   int    `json:"concurrency,omitzero"`
	Batch         int    `json:"batch,omitzero"`
	AckTimeoutMS  int    `json:"ackTimeoutMs,omitzero"`
	ExtendLimitMS int    `json:"extendLimitMs,omitzero"`

	AllowUnroutable bool `json:"allowUnroutable,omitzero"`

	From   string `json:"from,omitzero"`
	Follow bool   `json:"follow,omitzero"`
	Name   string `json:"name,omitzero"`
	Reset  bool   `json:"reset,omitzero"`
}

// Message is a message to publish. One of Bytes, Text and JSON is its body.
type Message struct {
	Bytes         []byte            `json:"bytes,omitzero"`
	Text          string            `json:"text,omitzero"`
	JSON          json.RawMessage   `json:"json,omitzero"`
	Headers       map[string]string `json:"headers,omitzero"`
	BinaryHeaders map[string][]byte `json:"binaryHeaders,omitzero"`
	Key           string            `json:"key,omitzero"`
	DelayMS       int               `json:"delayMs,omitzero"`
	TTLMS         int               `json:"ttlMs,omitzero"`
	Priority      int               `json:"priority,omitzero"`
	Group         string            `json:"group,omitzero"`
	RoutingKey    string            `json:"routingKey,omitzero"`
}

// Result is what a call has returned or raised.
type Result struct {
	Error    string // the class of the exception, or Argument for the language's own; "" for none
	Detail   string // with the stack trace
	Code     string
	Key      string
	Evidence string
	Offset   uint64
	Repeat   bool
	Results  []Result // of a batch
	Copies   []Copy
	Body     []byte // of a record
	Ended    bool   // the reader has no more
}

// Copy is the result of a message to an exchange in one queue.
type Copy struct {
	Queue, Outcome, Code, Evidence string
	Offset                         uint64
}

// Exited is the Error of a call whose driver has exited.
const Exited = "Exited"

// Err returns the exception as an error, or nil.
func (r Result) Err() error {
	if r.Error == "" {
		return nil
	}
	return fmt.Errorf("%s: %s", r.Error, r.Detail)
}

// Job is what a handler gets.
type Job struct {
	Number  int
	Body    []byte
	JSON    json.RawMessage // as the client has decoded it, if the content type is that of JSON
	Headers map[string][]byte
	Offset  uint64
	Attempt uint64

	Priority                    int
	Group, Exchange, RoutingKey string
}

// Verdict is how a handler ends.
type Verdict string

// The verdicts.
const (
	Accept      Verdict = "accept" // it returns
	Fail        Verdict = "fail"   // it raises the exception "the handler fails"
	Reject      Verdict = "reject"
	RetryInHour Verdict = "retry"
)

// Handler runs while the driver's handler waits.
type Handler func(Job) Verdict

// Client is a client in a driver.
type Client struct {
	d  *Driver
	id int
}

// Open makes a client of a context folder, or of the URLs in a string.
func (d *Driver) Open(target string, o Options) (*Client, Result) { return d.connect(target, o) }

// OpenURLs makes a client of a list of URLs.
func (d *Driver) OpenURLs(urls []string, o Options) (*Client, Result) { return d.connect(urls, o) }

func (d *Driver) connect(target any, o Options) (*Client, Result) {
	id, result := d.start(command{Op: "connect", Target: target, Options: o}, nil)
	return &Client{d, id}, <-result
}

// Publish publishes one message.
func (c *Client) Publish(queue string, m Message, o Options) Result {
	return c.d.do(command{Op: "publish", Client: c.id, Queue: queue, Messages: []Message{m}, Options: o})
}

// PublishBatch publishes messages in one call.
func (c *Client) PublishBatch(queue string, list []Message, o Options) Result {
	return c.d.do(command{Op: "batch", Client: c.id, Queue: queue, Messages: list, Options: o})
}

// PublishToExchange publishes one message to an exchange.
func (c *Client) PublishToExchange(exchange string, m Message, o Options) Result {
	list := []Message{m}
	return c.d.do(command{Op: "publish", Client: c.id, Queue: exchange, Exchange: true, Messages: list, Options: o})
}

// PublishBatchToExchange publishes messages to an exchange in one call.
func (c *Client) PublishBatchToExchange(exchange string, list []Message, o Options) Result {
	return c.d.do(command{Op: "batch", Client: c.id, Queue: exchange, Exchange: true, Messages: list, Options: o})
}

// Close closes the client.
func (c *Client) Close() Result { return c.d.do(command{Op: "close", Client: c.id}) }

// Worker is a running call of work.
type Worker struct {
	Result <-chan Result
	d      *Driver
	id     int
}

// Work starts a worker that Stop stops.
func (c *Client) Work(queue string, o Options, handle Handler) *Worker {
	id, result := c.d.start(command{Op: "work", Client: c.id, Queue: queue, Options: o}, handle)
	return &Worker{result, c.d, id}
}

// WorkUntilSignal starts a worker that a signal stops.
func (c *Client) WorkUntilSignal(queue string, o Options, handle Handler) <-chan Result {
	_, result := c.d.start(command{Op: "work", Client: c.id, Queue: queue, Options: o, Signals: true}, handle)
	return result
}

// Stop asks the worker to stop, and does not wait for its end.
func (w *Worker) Stop() { w.d.do(command{Op: "stop", Number: w.id}) }

// Reader is a reader in a driver.
type Reader struct {
	d  *Driver
	id int
}

// Read opens a reader.
func (c *Client) Read(queue string, o Options) (*Reader, Result) {
	id, result := c.d.start(command{Op: "read", Client: c.id, Queue: queue, Options: o}, nil)
	return &Reader{c.d, id}, <-result
}

// Next returns the next record.
func (r *Reader) Next() Result { return r.d.do(command{Op: "next", Number: r.id}) }

// Leave ends the loop that Next has begun in JavaScript, as break does. Python has no such step.
func (r *Reader) Leave() { r.d.do(command{Op: "leave", Number: r.id}) }

// Store stores the reader's position.
func (r *Reader) Store() Result { return r.d.do(command{Op: "store", Number: r.id}) }

// Stop ends the iteration.
func (r *Reader) Stop() { r.d.do(command{Op: "stop", Number: r.id}) }
