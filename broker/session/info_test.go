package session

import (
	"math"
	"testing"

	"weida/broker/queue"
)

func TestSparedMessageIsDescribedWithItsEarlierTimeToLive(t *testing.T) {
	times := describer{now: 5000, ttl: 1000}
	for spared, want := range map[uint64]uint64{0: 1, 8000: 3000, math.MaxUint64: 0} {
		if got := times.describe(&queue.Message{SparedTTL: spared}).TTL; got != want {
			t.Errorf("with the earlier time to live %d, %d ms are left, want %d", spared, got, want)
		}
	}
}
