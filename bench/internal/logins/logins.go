// Package logins is `bench logins`, which measures AMQP logins with passwords.
//
// bench logins uses one node. First, eight programs open an AMQP connection for each confirmed message, with a token
// and with a password in turns. Then a connected client sends one message at a time, with a pause of 2 ms, alone and
// beside 200 connections that try wrong passwords. Half of those name eight clients that have never logged in, so each
// guess needs a slow hash. The others name no client. Each figure is the median of the runs.
package logins

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/url"
	"time"

	"weida/bench/internal/amqp"
	"weida/bench/internal/cluster"
	"weida/bench/internal/report"
	"weida/bench/internal/runner"
	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/broker/control/password"
)

// Bench holds the flags of the command.
type Bench struct {
	duration          time.Duration
	senders, guessers int
}

// guessedClients have passwords and never log in, so each guess at one of them needs a slow hash.
const guessedClients = 8

// Declare implements runner.Benchmark.
func (o *Bench) Declare(f *runner.Flags) {
	f.Describe("logins", "AMQP logins with a password against those with a token, and a flood of wrong passwords")
	f.Period(&o.duration, "duration", 5*time.Second, "length of each of the four phases of a run")
	f.Number(&o.senders, "senders", 8, 1, "programs that open a connection for each message")
	f.Number(&o.guessers, "guessers", 200, 1, "connections that try wrong passwords at once")
	f.Runs(5, "how often the phases take turns")
	f.Gate("")
}

// Measure implements runner.Benchmark.
func (o *Bench) Measure(ctx context.Context, r *runner.Run) error {
	return cluster.WithCluster(ctx, r, cluster.Spec{Queues: 1, Replicas: 1, AMQP: true}, func(n *cluster.Cluster) error {
		byPassword, err := addPasswordClients(ctx, n)
		if err != nil {
			return err
		}
		byToken := n.URLs[0]
		r.Announce("a connection for each message")
		rates, err := runner.InTurns(r.Samples, []string{byToken, byPassword}, func(address string) (float64, error) {
			return amqp.ConnectionRate(address, cluster.QueueName(0), o.senders, o.duration)
		})
		if err != nil {
			return err
		}
		r.Announce("a flood of wrong passwords")
		flood := amqp.Flood{Duration: o.duration, URL: func(i int) string { return n.Nodes[0].AMQPURL(guess(i)) }}
		p99s, err := runner.InTurns(r.Samples, []int{0, o.guessers}, func(guessers int) (float64, error) {
			p99, err := flood.Latency(ctx, byPassword, cluster.QueueName(0), guessers)
			return report.Micros(p99), err
		})
		if err != nil {
			return err
		}
		token, chosen := report.Summarize(rates[0]).Median, report.Summarize(rates[1]).Median
		quiet, flooded := report.Summarize(p99s[0]).Median, report.Summarize(p99s[1]).Median
		r.Figure("connections a second with a token", token)
		r.Figure("connections a second with a password", chosen)
		r.Figure("p99 of a confirm in µs", quiet)
		r.Figure("p99 of a confirm under the flood in µs", flooded)
		r.Figure("wrong passwords in each flood", float64(flood.Refused.Load())/float64(r.Samples))
		r.AtLeast("a connection for each message: password against token", chosen/token, 0.9)
		r.AtMost("p99 under the flood against without", flooded/quiet, 2)
		return nil
	})
}

func guessedName(i int) string { return fmt.Sprint("guessed", i) }

// guess returns a new wrong login. Half of the guessers use the name of a client, and half use unknown names.
func guess(guesser int) *url.Userinfo {
	if guesser%2 == 1 {
		return url.UserPassword(rand.Text(), rand.Text())
	}
	return url.UserPassword(guessedName(guesser/2%guessedClients), rand.Text())
}

// addPasswordClients adds the guessed clients and one more. It returns the URL of that one, after its first login.
func addPasswordClients(ctx context.Context, n *cluster.Cluster) (string, error) {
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
		if _, err := n.Admins[0].Apply(ctx, m, adminclient.ChangeOptions{}); err != nil {
			return "", err
		}
		login = url.UserPassword(name, secret)
	}
	address := n.Nodes[0].AMQPURL(login)
	return address, amqp.PublishOnce(address, cluster.QueueName(0))
}
