package channel

import "sync"

// Budget shares an amount among many users. Each gets at most a part of what is left, so the first users cannot take
// all of it.
type Budget struct {
	mu   sync.Mutex
	left uint64 // guarded by mu
}

// budgetShare gives a user at most 1/budgetShare of what is left.
const budgetShare = 16

// NewBudget returns a budget of which nothing is taken.
func NewBudget(total uint64) *Budget { return &Budget{left: total} }

// Take takes at most want, and returns how much it took.
func (b *Budget) Take(want uint64) uint64 { return b.exchange(0, want) }

// Return gives back what was taken.
func (b *Budget) Return(held uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.left += held
}

// exchange gives back held and takes at most want. It leaves the user at least half of held.
func (b *Budget) exchange(held, want uint64) uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.left += held
	taken := max(min(want, b.left/budgetShare), held/2)
	b.left -= taken
	return taken
}
