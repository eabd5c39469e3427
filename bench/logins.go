package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"sync/atomic"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"golang.org/x/sync/errgroup"

	"weida/bench/internal/load"
	"weida/broker/control"
	"weida/internal/admin/adminclient"
	"weida/internal/protocol/password"
)

// loginsBench is `bench logins`.
type loginsBench struct {
	duration          time.Duration
	senders, guessers int
}

const (
	// guessedClients have passwords and never log in, so each guess at one of them needs a slow hash.
	guessedClients = 8
	// confirmPause is the time between the messages of the client whose latency is measured.
	confirmPause = 2 * time.Millisecond
)

func (o *loginsBench) declare(f *flags) {
	f.describe("logins", "AMQP logins with a password against those with a token, and a flood of wrong passwords")
	f.period(&o.duration, "duration", 5*time.Second, "length of each of the four phases of a run")
	f.count(&o.senders, "senders", 8, 1, "programs that open a connection for each message")
	f.count(&o.guessers, "guessers", 200, 1, "connections that try wrong passwords at once")
	f.runs(5, "how often the phases take turns")
	f.gate("")
}

func (o *loginsBench) measure(ctx context.Context, r *run) error {
	return r.withCluster(ctx, clusterSpec{queues: 1, replicas: 1, amqp: true}, func(n *cluster) error {
		byPassword, err := addPasswordClients(ctx, n)
		if err != nil {
			return err
		}
		byToken := n.urls[0]
		r.announce("a connection for each message")
		rates, err := inTurns(r.Samples, []string{byToken, byPassword}, o.connectionRate)
		if err != nil {
			return err
		}
		r.announce("a flood of wrong passwords")
		var refused atomic.Int64
		p99s, err := inTurns(r.Samples, []int{0, o.guessers}, func(guessers int) (float64, error) {
			return o.latencyBeside(ctx, n, byPassword, guessers, &refused)
		})
		if err != nil {
			return err
		}
		token, chosen := summarize(rates[0]).Median, summarize(rates[1]).Median
		quiet, flooded := summarize(p99s[0]).Median, summarize(p99s[1]).Median
		r.figure("connections a second with a token", token)
		r.figure("connections a second with a password", chosen)
		r.figure("p99 of a confirm in µs", quiet)
		r.figure("p99 of a confirm under the flood in µs", flooded)
		r.figure("wrong passwords in each flood", float64(refused.Load())/float64(r.Samples))
		r.atLeast("a connection for each message: password against token", chosen/token, 0.9)
		r.atMost("p99 under the flood against without", flooded/quiet, 2)
		return nil
	})
}

func guessedName(i int) string { return fmt.Sprint("guessed", i) }

// addPasswordClients adds the guessed clients and one more. It returns the URL of that one, after its first login.
func addPasswordClients(ctx context.Context, n *cluster) (string, error) {
	var login *url.Userinfo
	for i := range guessedClients + 1 {
		name, secret := guessedName(i), rand.Text()
		if i == guessedClients {
			name = "sender"
		}
		hash, err := password.Hash(secret)
		if err != nil {
			return "", err
		}
		spec := control.ClientSpec{Publish: []string{"*"}, Passwords: []control.Password{{Hash: hash}}}
		m := adminclient.NewManifest(control.KindClient, name, spec)
		if _, err := n.admins[0].Apply(ctx, m, adminclient.ChangeOptions{}); err != nil {
			return "", err
		}
		login = url.UserPassword(name, secret)
	}
	address := n.Nodes[0].AMQPURL(login)
	return address, withConfirms(address, publishConfirmed)
}

// connectionRate returns the messages a second of senders that connect for each.
func (o *loginsBench) connectionRate(address string) (float64, error) {
	var senders errgroup.Group
	var sent atomic.Int64
	began := time.Now()
	for range o.senders {
		senders.Go(func() (err error) {
			for err == nil && time.Since(began) < o.duration {
				err = withConfirms(address, publishConfirmed)
				sent.Add(1)
			}
			return err
		})
	}
	err := senders.Wait()
	return float64(sent.Load()) / time.Since(began).Seconds(), err
}

// latencyBeside returns the p99 of a connected client's confirms in microseconds, while guessers try to log in.
func (o *loginsBench) latencyBeside(ctx context.Context, n *cluster, address string, guessers int,
	refused *atomic.Int64,
) (float64, error) {
	var times []time.Duration
	err := withConfirms(address, func(ch *amqp091.Channel) (err error) {
		flood, stop := context.WithTimeout(ctx, o.duration)
		defer stop()
		var group errgroup.Group
		for i := range guessers {
			group.Go(func() error {
				_ = load.Pause(flood, time.Duration(i)*min(o.duration, time.Second)/time.Duration(guessers)) // guess ends then
				return guess(flood, n, i, refused)
			})
		}
		for err == nil && (len(times) == 0 || load.Pause(flood, confirmPause) == nil) {
			began := time.Now()
			err = publishConfirmed(ch)
			times = append(times, time.Since(began))
		}
		stop()
		return errors.Join(err, group.Wait())
	})
	if err != nil {
		return 0, err
	}
	slices.Sort(times)
	return micros(times[len(times)*99/100]), nil
}

// guess tries new passwords until ctx ends. Half of the guessers use the name of a client, and half use unknown ones.
func guess(ctx context.Context, n *cluster, guesser int, refused *atomic.Int64) error {
	for ctx.Err() == nil {
		name := guessedName(guesser / 2 % guessedClients)
		if guesser%2 == 1 {
			name = rand.Text()
		}
		conn, err := amqp091.Dial(n.Nodes[0].AMQPURL(url.UserPassword(name, rand.Text())))
		if err == nil {
			return errors.Join(errors.New("a wrong password was accepted"), conn.Close())
		}
		if !errors.As(err, new(*amqp091.Error)) {
			return err
		}
		refused.Add(1)
	}
	return nil
}

// withConfirms calls use with a channel of a new connection, and then closes that.
func withConfirms(address string, use func(*amqp091.Channel) error) error {
	conn, err := amqp091.Dial(address)
	if err != nil {
		return err
	}
	ch, err := conn.Channel()
	if err == nil {
		err = ch.Confirm(false)
	}
	if err == nil {
		err = use(ch)
	}
	return errors.Join(err, conn.Close())
}

func publishConfirmed(ch *amqp091.Channel) error {
	confirm, err := ch.PublishWithDeferredConfirm("", queueName(0), true, false, amqp091.Publishing{Body: []byte("body")})
	if err == nil && !confirm.Wait() {
		return errors.New("a publish was refused")
	}
	return err
}
