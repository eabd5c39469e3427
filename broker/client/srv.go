package client

import (
	"cmp"
	"hash/maphash"
	"math"
	"net"
	"slices"
	"sync"
)

// srvOrder orders SRV records as RFC 2782 asks: by priority, and within a priority at random in proportion to weight.
// Each client draws its order once. It gets the same order at every lookup, because it remembers the address that
// answered by its position. The zero value is ready.
type srvOrder struct {
	once sync.Once
	seed maphash.Seed
}

// sorted returns the records in the order in which to try them.
func (o *srvOrder) sorted(records []*net.SRV) []*net.SRV {
	o.once.Do(func() { o.seed = maphash.MakeSeed() })
	return slices.SortedStableFunc(slices.Values(records), func(a, b *net.SRV) int {
		return cmp.Or(cmp.Compare(a.Priority, b.Priority), cmp.Compare(o.rank(a), o.rank(b)))
	})
}

// zeroWeight stands for weight 0, which has a very small chance to come before a greater weight.
const zeroWeight = 1e-6

// rank is exponentially distributed with the record's weight as the rate. Among such values, each is the smallest
// with a probability proportional to its rate.
func (o *srvOrder) rank(r *net.SRV) float64 {
	hash := maphash.Comparable(o.seed, net.SRV{Target: r.Target, Port: r.Port})
	uniform := float64(hash>>11+1) / (1 << 53) // in (0, 1]
	return -math.Log(uniform) / max(float64(r.Weight), zeroWeight)
}
