//go:build system

package interop

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/wire/routing"
	"weida/fuzz/testbed/testseed"
	"weida/fuzz/testbed/tier"
)

const (
	// topicPairs is how many different pairs of key and pattern are compared.
	topicPairs = 10_000
	// topicWidth is the number of patterns, and of keys, of one exchange.
	topicWidth = 10
)

// topicPair is a binding's pattern and a message's routing key.
type topicPair struct{ pattern, key string }

// topicCase is one exchange. Pattern i leads to queue i, and each key is published once.
type topicCase struct{ patterns, keys []string }

// topicWords are the words of keys. Those with a wildcard are ordinary words in a key, and so in a pattern unless they
// are the wildcard alone.
var topicWords = []string{"a", "a", "a", "b", "b", "b", "ab", "A", "é", " ", "", "", "*", "#", "a*", "#b", "**", "##"}

// newTopicCase derives all patterns and keys from one list of words, so that many pairs match or almost match.
func newTopicCase(r *rand.Rand) (c topicCase) {
	word := func() string { return topicWords[r.IntN(len(topicWords))] }
	wildcard := func() string { return []string{"*", "#", "#"}[r.IntN(3)] }
	base := make([]string, r.IntN(7))
	for i := range base {
		base[i] = word()
	}
	vary := func(edits int, other func() string) string {
		words := slices.Clone(base)
		for range edits {
			switch i := r.IntN(len(words) + 1); {
			case i == len(words) || r.IntN(4) == 0:
				words = slices.Insert(words, i, other())
			case r.IntN(5) == 0:
				words = slices.Delete(words, i, i+1)
			default:
				words[i] = other()
			}
		}
		return strings.Join(words, ".")
	}
	for range topicWidth {
		c.patterns = append(c.patterns, vary(r.IntN(6), wildcard))
		c.keys = append(c.keys, vary(r.IntN(3), word))
	}
	return c
}

// routeInWeida returns the pairs that match.
func (c topicCase) routeInWeida() (map[topicPair]bool, error) {
	exchange := routing.End{Name: "topic", UID: topicWidth, Exchange: true}
	var table routing.Table
	table.AddExchange(exchange.Name, exchange.UID, routing.Topic)
	for i, pattern := range c.patterns {
		table.Put(routing.Binding{Source: exchange, Target: routing.End{Name: topicQueue(i), UID: uint64(i)}, Key: pattern})
	}
	matched := make(map[topicPair]bool)
	for _, key := range c.keys {
		targets, err := table.Route(nil, exchange.UID, key)
		if err != nil {
			return nil, err
		}
		for _, target := range targets {
			matched[topicPair{c.patterns[target.UID], key}] = true
		}
	}
	return matched, nil
}

func topicQueue(i int) string { return "topic-" + strconv.Itoa(i) }

// routeInRabbitMQ returns the pairs that match. The channel confirms messages, and has the empty queues.
func (c topicCase) routeInRabbitMQ(ch *amqp091.Channel, exchange string) (map[topicPair]bool, error) {
	if err := ch.ExchangeDeclare(exchange, amqp091.ExchangeTopic, false, true, false, false, nil); err != nil {
		return nil, err
	}
	for i, pattern := range c.patterns {
		if err := ch.QueueBind(topicQueue(i), pattern, exchange, false, nil); err != nil {
			return nil, fmt.Errorf("bind %q: %w", pattern, err)
		}
	}
	for _, key := range c.keys {
		confirm, err := ch.PublishWithDeferredConfirm(exchange, key, false, false, amqp091.Publishing{Body: []byte(key)})
		if err != nil || !confirm.Wait() {
			return nil, errors.Join(fmt.Errorf("RabbitMQ did not confirm the key %q", key), err)
		}
	}
	matched := make(map[topicPair]bool)
	for i, pattern := range c.patterns {
		for {
			d, ok, err := ch.Get(topicQueue(i), true)
			if err != nil {
				return nil, err
			}
			if !ok {
				break
			}
			matched[topicPair{pattern, string(d.Body)}] = true
		}
	}
	return matched, nil
}

// kinds names the edge cases that a pair has.
func (p topicPair) kinds() (list []string) {
	pattern, key := strings.Split(p.pattern, "."), strings.Split(p.key, ".")
	count := func(wildcard string) int {
		return len(pattern) - len(slices.DeleteFunc(slices.Clone(pattern), func(w string) bool { return w == wildcard }))
	}
	inside := func(w string) bool { return len(w) > 1 && strings.ContainsAny(w, "*#") }
	for kind, has := range map[string]bool{
		"any pair":                   true,
		"an empty key":               p.key == "",
		"an empty pattern":           p.pattern == "",
		"an empty word in a key":     p.key != "" && slices.Contains(key, ""),
		"an empty word in a pattern": p.pattern != "" && slices.Contains(pattern, ""),
		"several #":                  count("#") > 1,
		"several *":                  count("*") > 1,
		"a wildcard inside a word":   slices.ContainsFunc(pattern, inside),
		"a wildcard in a key":        slices.Contains(key, "*") || slices.Contains(key, "#"),
	} {
		if has {
			list = append(list, kind)
		}
	}
	return list
}

func TestRabbitMQMatchesTopicsAsWeida(t *testing.T) {
	tier.Long(t)
	server := useRabbitQueues(t, "classic")
	r := rand.New(rand.NewPCG(testseed.First(t), 0))
	compared := make(map[topicPair]bool) // RabbitMQ's answers
	err := server.channel(t.Context(), func(ch *amqp091.Channel) error {
		for i := range topicWidth {
			if _, err := ch.QueueDeclare(topicQueue(i), false, false, true, false, nil); err != nil {
				return err
			}
		}
		if err := ch.Confirm(false); err != nil {
			return err
		}
		for n := 0; len(compared) < topicPairs; n++ {
			c := newTopicCase(r)
			want, theirs := c.routeInRabbitMQ(ch, "topic-"+strconv.Itoa(n))
			got, ours := c.routeInWeida()
			if err := errors.Join(theirs, ours); err != nil {
				return err
			}
			for _, pattern := range c.patterns {
				for _, key := range c.keys {
					p := topicPair{pattern, key}
					if compared[p] = want[p]; got[p] != want[p] {
						t.Errorf("pattern %q, key %q: weida matches %v, RabbitMQ %v", pattern, key, got[p], want[p])
					}
				}
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	pairs, matches := make(map[string]int), make(map[string]int)
	for p, matched := range compared {
		for _, kind := range p.kinds() {
			if pairs[kind]++; matched {
				matches[kind]++
			}
		}
	}
	for kind, n := range pairs {
		t.Logf("%s: %d of %d pairs match", kind, matches[kind], n)
		if matches[kind] == 0 || matches[kind] == n {
			t.Errorf("all pairs with %s have the same answer", kind)
		}
	}
	if all := matches["any pair"]; all < topicPairs/5 || all > topicPairs*4/5 {
		t.Errorf("%d pairs match, which tests one answer too little", all)
	}
}
