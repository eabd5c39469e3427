package bench

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weida/cmd/weida/internal/scratch"
	"weida/cmd/weida/internal/terminal"
	"weida/internal/lists"
	"weida/workload/load"
	"weida/workload/load/amqpload"
	"weida/workload/load/natsload"
)

// PasswordVariable has the password for a rival's URL that names a user and no password.
const PasswordVariable = "WEIDA_RIVAL_PASSWORD"

const (
	// leftoverTime is how long after the end of a pass a rival keeps what a killed run has left.
	leftoverTime = 10 * time.Minute
	// rivalPatience is how long JetStream may refuse or ignore a request.
	rivalPatience = 15 * time.Second
)

// Rival is the nodes of another broker.
type Rival []*url.URL

// ParseRival reads URLs that are separated by commas. Its errors do not repeat them, because they may have passwords.
func ParseRival(text string) (r Rival, _ error) {
	for part := range strings.SplitSeq(text, ",") {
		u, err := url.Parse(strings.TrimSpace(part))
		if err != nil || !isBroker(u) || (len(r) > 0 && protocolOf(u) != protocolOf(r[0])) {
			return nil, errors.New("--rival has to be the URL of one broker, or those of its nodes with commas between them: " +
				"amqp:// or amqps:// for RabbitMQ, nats:// or tls:// for JetStream; escape the signs in a password")
		}
		if _, has := u.User.Password(); !has && u.User != nil && os.Getenv(PasswordVariable) != "" {
			u.User = url.UserPassword(u.User.Username(), os.Getenv(PasswordVariable))
		}
		r = append(r, u)
	}
	return r, nil
}

// isBroker is false for a URL with @ after its host, because that host is then a part of the login.
func isBroker(u *url.URL) bool {
	return u.Hostname() != "" && protocolOf(u) != "" && !strings.Contains(u.EscapedPath()+u.RawQuery+u.Fragment, "@")
}

func protocolOf(u *url.URL) string {
	return map[string]string{"amqp": "amqp", "amqps": "amqp", "nats": "nats", "tls": "nats"}[u.Scheme]
}

// String names the nodes, without their logins.
func (r Rival) String() string {
	return strings.Join(lists.Map(r, func(u *url.URL) string { return u.Scheme + "://" + u.Host }), ",")
}

func (r Rival) connect(ctx context.Context, in *run) (broker, error) {
	urls, o := lists.Map(r, (*url.URL).String), in.options
	keep := leftoverTime + load.WarmUpFor(slices.Max(o.Queues), o.Warm) + o.Duration
	patience := rivalPatience
	if o.Disposable {
		keep += disposablePatience
		patience = disposablePatience
	}
	if protocolOf(r[0]) == "nats" {
		return connectJetStream(ctx, in, urls, keep, patience)
	}
	b := &rabbitMQ{Run: in.Run, urls: urls, replicas: o.Replicas, keep: keep}
	driver, err := amqpload.Dial(urls, nil)
	if err != nil {
		return nil, err
	}
	b.version = driver.Version()
	return b, driver.Close()
}

// rabbitMQ is a cluster that speaks AMQP 0-9-1. Each pass has new quorum queues.
type rabbitMQ struct {
	*scratch.Run
	urls     []string
	version  string
	replicas int // that it is asked for
	members  int // that its queues have got, or 0 if that is not known
	keep     time.Duration
	driver   *amqpload.Driver // of the last pass, or nil
}

func (b *rabbitMQ) describe() Broker {
	members := fmt.Sprintf("%d, or one on each node of a smaller cluster", b.replicas)
	if b.members > 0 {
		members = fmt.Sprint(b.members)
	}
	return Broker{
		Name: "rabbitmq", Version: b.version, Replicas: b.members,
		Confirm: "a majority of the quorum queue's members has flushed the message; it has " + members,
	}
}

// prepare declares new queues. AMQP cannot list those of a killed run, so the broker deletes them when they are unused.
func (b *rabbitMQ) prepare(ctx context.Context, count int, bound int64) (_ load.Cluster, _ int64, err error) {
	b.remove(ctx)
	var queues []amqpload.Queue
	for i, name := range queueNames(b.Prefix, count) {
		queues = append(queues, amqpload.Queue{Name: name, Node: i % len(b.urls)})
	}
	if b.driver, err = amqpload.Dial(b.urls, queues); err != nil {
		return nil, 0, err
	}
	arguments := amqpload.Quorum(b.replicas)
	arguments["x-expires"] = b.keep.Milliseconds()
	// These win over a policy, which could send the messages to a user's queue. No queue has that name.
	arguments["x-dead-letter-exchange"] = ""
	arguments["x-dead-letter-routing-key"] = b.Prefix + "nowhere"
	if len(b.urls) < b.replicas {
		arguments["x-queue-leader-locator"] = "balanced"
	}
	b.Progress.Show("creating %d queues on RabbitMQ", count)
	if err := b.driver.Declare(arguments, ctx.Err); err != nil {
		return nil, 0, err
	}
	if b.members == 0 {
		b.members = amqpload.Members(ctx, b.urls[0], queues[0].Name)
	}
	return b.driver, bound / 2, nil
}

// remove connects again, because a pass that has failed ends its connections.
func (b *rabbitMQ) remove(context.Context) {
	if b.driver == nil {
		return
	}
	b.driver.Abort()
	again, err := amqpload.Dial(b.urls, b.driver.Queues)
	if err == nil {
		defer again.Abort()
		defer time.AfterFunc(leftoverTime, again.Abort).Stop()
		err = again.Delete()
	}
	if err != nil {
		b.Progress.Say("! RabbitMQ may keep the queues %s* for %v: %v", b.Prefix, b.keep.Round(time.Minute), err)
	}
	b.driver = nil
}

// jetStream is a cluster of NATS. Each pass has new work-queue streams.
type jetStream struct {
	*scratch.Run
	driver natsload.Driver
	keep   time.Duration
}

func connectJetStream(ctx context.Context, in *run, urls []string, keep, patience time.Duration) (*jetStream, error) {
	b := &jetStream{Run: in.Run, keep: keep}
	b.driver = natsload.Driver{Replicas: in.options.Replicas, Patience: patience}
	for i, u := range urls {
		if err := b.driver.Connect(u); err != nil {
			return nil, fmt.Errorf("connect to node %d: %w", i+1, err)
		}
	}
	return b, b.removeLeftovers(ctx)
}

// removeLeftovers offers to delete the streams of earlier runs that have been idle for long.
func (b *jetStream) removeLeftovers(ctx context.Context) error {
	if _, err := b.driver.API().AccountInfo(ctx); err != nil {
		return err
	}
	streams := b.driver.API().ListStreams(ctx)
	for s := range streams.Info() {
		if scratch.RunPrefix.MatchString(s.Config.Name) && s.State.Msgs == 0 && s.TimeStamp.Sub(s.Created) > s.Config.MaxAge {
			b.driver.Streams = append(b.driver.Streams, s.Config.Name)
		}
	}
	if left := b.driver.Streams; len(left) > 0 {
		b.Progress.Say("an earlier run has left %d empty streams on JetStream, such as %s", len(left), left[0])
		if !terminal.Is(os.Stdin) {
			b.Progress.Say("a run on a terminal offers to remove them")
		} else if terminal.Confirm(false, "Remove them?") == nil {
			b.remove(ctx)
		}
	}
	b.driver.Streams = nil
	return streams.Err()
}

func (b *jetStream) describe() Broker {
	who := fmt.Sprintf("a majority of %d replicas", b.driver.Replicas)
	if b.driver.Replicas == 1 {
		who = "the only replica"
	}
	return Broker{
		Name: "jetstream", Version: b.driver.Version(), Replicas: b.driver.Replicas,
		Confirm: who + " has written the message; it is flushed only with sync_interval: always, which is not the default " +
			"and which a client cannot see",
	}
}

func (b *jetStream) prepare(ctx context.Context, count int, bound int64) (load.Cluster, int64, error) {
	b.remove(ctx)
	b.driver.Streams = queueNames(b.Prefix, count)
	b.Progress.Show("creating %d streams on JetStream", count)
	config := jetstream.StreamConfig{MaxAge: b.keep}
	err := b.driver.Create(ctx, config, ctx.Err)
	if errors.Is(err, natsload.ErrNotClustered) {
		b.driver.Replicas = 1
		err = b.driver.Create(ctx, config, ctx.Err)
	}
	return &b.driver, bound / 2, err
}

func (b *jetStream) remove(ctx context.Context) {
	if err := b.driver.Delete(context.WithoutCancel(ctx)); err != nil {
		b.Progress.Say("! JetStream may keep the streams %s*: %v", b.Prefix, err)
	}
	b.driver.Streams = nil
}
