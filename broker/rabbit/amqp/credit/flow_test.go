package credit

import (
	"strconv"
	"strings"
	"testing"
	"time"
)

// A script begins with one consumer that has a count of 10. A number is a basic.qos, and a duration passes.
func TestCountOfARunningConsumer(t *testing.T) {
	for script, want := range map[string]uint64{
		"3":                        3,
		"3 consume":                10,
		"30 199ms":                 10,
		"30 200ms":                 30,
		"30 150ms declare 150ms":   10,
		"30 199ms consume 1m":      10,
		"30 199ms reader 1m":       10,
		"30 4s consume":            10,
		"30 6s consume":            30,
		"3 6s consume":             10,
		"3 1h consume":             10,
		"30 1s 31":                 31,
		"30 1s 100":                30,
		"3 consume 5 consume 3 1m": 10,
		"30" + strings.Repeat(" 100ms declare", 20): 30,
	} {
		ch := newChannel(t.Fatalf)
		ch.qos(Qos{Count: 10})
		p := ch.consume(Options{Empty: true})
		for word := range strings.FieldsSeq(script) {
			ch.play(word)
		}
		if p.credit != want || ch.flow.Limit(p.id) != want {
			t.Errorf("%s: the credit is %d and the limit %d, want %d", script, p.credit, ch.flow.Limit(p.id), want)
		}
	}
}

func (ch *channel) play(word string) {
	count, notCount := strconv.ParseUint(word, 10, 16)
	d, notDuration := time.ParseDuration(word)
	switch {
	case notCount == nil:
		ch.qos(Qos{Count: count})
	case notDuration == nil:
		ch.pass(d)
	case word == "consume":
		ch.consume(Options{})
	case word == "reader":
		ch.step(CountTaken{})
	case word == "declare":
		ch.step(Declared{})
	default:
		ch.fatalf("unknown word %q", word)
	}
}

func TestPassedOverConsumerGetsTheNextPlace(t *testing.T) {
	ch := newChannel(t.Fatalf)
	ch.qos(Qos{Count: 1, Global: true})
	fast, slow := ch.consume(Options{}), ch.consume(Options{})
	ch.arrive(fast, 1)
	ch.arrive(slow, 1)
	ch.pass(delays[sharedTimer])
	if !slow.refused {
		t.Fatal("a message still waits for a channel that stays full")
	}
	ch.withdraw(slow)
	ch.ack(fast)
	if fast.unusedCredit() != 0 || slow.unusedCredit() != 1 {
		t.Errorf("the fast consumer has credit for %d, and the slow one for %d", fast.unusedCredit(), slow.unusedCredit())
	}
}

func TestOnlyAConsumerThatKeepsUpHasCreditForABurst(t *testing.T) {
	ch := newChannel(t.Fatalf)
	p := ch.consume(Options{})
	want := func(when string, credit uint64) {
		t.Helper()
		if p.unusedCredit() != credit {
			t.Errorf("%s, the consumer has credit for %d, want %d", when, p.unusedCredit(), credit)
		}
	}
	want("on a backlog", FirstWindow)
	ch.pass(delays[reviewTimer])
	want("after keeping up", burstMax)
	ch.now.Writable = false
	ch.arrive(p, WindowBytesMax/8)
	ch.change(p, Delayed)
	ch.pass(delays[reviewTimer])
	want("after falling behind", 8)
}

func TestQueueThatDropsMessagesLearnsOfAcksOnce(t *testing.T) {
	ch := newChannel(t.Fatalf)
	ch.qos(Qos{Count: 100})
	drops, keeps := ch.consume(Options{Urgent: true}), ch.consume(Options{})
	for _, p := range []*party{drops, keeps, drops, keeps} {
		ch.arrive(p, 1)
		ch.ack(p)
	}
	ch.pass(time.Minute)
	if drops.syncs != 1 || keeps.syncs != 0 {
		t.Errorf("the queue that drops has had %d syncs, and the other one %d", drops.syncs, keeps.syncs)
	}
}

func TestCommitGivesNoCreditBeyondALoweredCount(t *testing.T) {
	for _, global := range []bool{false, true} {
		ch := newChannel(t.Fatalf)
		p := ch.consume(Options{Urgent: true})
		for range 4 {
			ch.arrive(p, 1)
		}
		ch.qos(Qos{Count: 2, Global: global})
		ch.pass(consumeWait)
		for _, want := range []uint64{0, 0, 1, 2} {
			p.committing++
			ch.change(p, Committing)
			if p.unusedCredit() != want {
				t.Errorf("with global %t, %d acks give credit for %d, want %d", global, p.committing, p.unusedCredit(), want)
			}
		}
	}
}

func TestCommitMakesRoomForAllConsumersOfAGlobalCount(t *testing.T) {
	ch := newChannel(t.Fatalf)
	ch.qos(Qos{Count: 1, Global: true})
	acks, other := ch.consume(Options{}), ch.consume(Options{Urgent: true})
	ch.arrive(acks, 1)
	ch.pass(time.Second)
	acks.committing++
	ch.change(acks, Committing)
	if other.unusedCredit() != 1 {
		t.Fatalf("the other consumer has credit for %d of the transaction's messages", other.unusedCredit())
	}
	ch.arrive(other, 1)
	ch.pass(time.Second)
	ch.ack(acks)
	if other.open != 1 {
		t.Errorf("the message has not waited for the end of the commit: %+v", other)
	}
}

func TestSlowQosOkLeavesTimeForTheConsume(t *testing.T) {
	ch := newChannel(t.Fatalf)
	ch.qos(Qos{Count: 10})
	p := ch.consume(Options{Empty: true})
	ch.qos(Qos{Count: 30})
	ch.now.Now = ch.now.Now.Add(2 * consumeWaitMax)
	ch.step(QosAnswered{Waited: 2 * consumeWaitMax})
	ch.step(Declared{})
	ch.pass(consumeWait / 2)
	if p.credit != 10 {
		t.Errorf("the running consumer has credit for %d", p.credit)
	}
}

func TestUrgentMessagesOfAFormerGlobalCountAreAdmitted(t *testing.T) {
	ch := newChannel(t.Fatalf)
	ch.qos(Qos{Count: 5, Global: true})
	p := ch.consume(Options{Urgent: true})
	ch.qos(Qos{Count: 1, Global: true})
	for _, p.kept = range []bool{true, true, true, false} {
		ch.arrive(p, SmallCost)
	}
	ch.pass(time.Second)
	if p.open != 3 || !p.refused {
		t.Errorf("the consumer is %+v; want 3 open deliveries and a refused one", p)
	}
}

func TestCountOfTheNextConsumerLeavesAnUrgentOneItsCredit(t *testing.T) {
	ch := newChannel(t.Fatalf)
	ch.qos(Qos{Count: 5})
	p := ch.consume(Options{Urgent: true})
	ch.qos(Qos{Count: 1})
	waiting := p.credit
	ch.pass(consumeWait)
	if waiting != 5 || p.credit != 1 {
		t.Errorf("the credit is %d while a basic.consume may follow, and then %d; want 5 and 1", waiting, p.credit)
	}
}

func TestCountThatEndsAGlobalOneLimitsAnUrgentConsumerAtOnce(t *testing.T) {
	ch := newChannel(t.Fatalf)
	ch.qos(Qos{Count: 2, Global: true})
	p := ch.consume(Options{Urgent: true})
	ch.qos(Qos{Count: 3, EndsGlobal: true})
	if p.credit != 3 {
		t.Errorf("the credit is %d, want 3", p.credit)
	}
}
