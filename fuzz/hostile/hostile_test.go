//go:build full

package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"strconv"
	"testing"
	"time"

	"weida/fuzz/testbed"
	"weida/fuzz/testbed/tier"
)

// nodes are attacked at a time.
const nodes = 3

// timeout detects a hang. It is not a performance limit.
const timeout = 9 * time.Minute

// TestMain is also how the attackers of the tests start.
func TestMain(m *testing.M) {
	if text := os.Getenv(orderEnv); text != "" {
		if err := attackBy(text, os.Stdin, os.Stdout); err != nil {
			fmt.Fprintln(os.Stderr, "attacker:", err)
			os.Exit(1)
		}
		return
	}
	if err := flag.Set("test.parallel", strconv.Itoa(nodes)); err != nil { // they wait more than they work
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
	os.Exit(m.Run())
}

// Every attack runs briefly beside a good client. That client must see no error, every limit must hold, and all
// resources must be released. Latency is not checked. Several nodes run in parallel because the attacks mostly wait.
func TestHostile(t *testing.T) {
	tier.Long(t)
	bin, err := testbed.Build(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	var parts [nodes][]attack
	for i, a := range attacks[2:] { // without those that are none
		a.fill /= 10
		a.want = nil // too short to be sure of them
		parts[i%nodes] = append(parts[i%nodes], a)
	}
	for i, part := range parts {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			r, err := hostile(ctx, options{
				attacks: part, passes: 1, before: 20 * time.Millisecond, during: 300 * time.Millisecond,
				back: timeout / 3, answer: timeout / 3, rate: 100, size: 2, live: io.Discard,
			}, bin, t.TempDir())
			if err != nil {
				t.Fatal(err)
			}
			for _, err := range r.good.Errors() {
				t.Error("good client:", err)
			}
			for _, w := range r.rows() {
				t.Logf("%s: back after %.1f s; did %s; saw %s", w.Attack, w.BackSeconds, counts(w.Tally.Did),
					counts(w.Tally.Refusals))
				for _, p := range w.Problems {
					t.Errorf("%s: %s", w.Attack, p)
				}
			}
		})
	}
}
