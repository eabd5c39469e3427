package sso

import (
	"crypto/sha256"
	"sync"
)

// cachedBytesMax limits the sum of the lengths of the tokens in one generation of a tokenCache.
const cachedBytesMax = 2 << 20

// tokenCache spares a program that sends a token with each request the check of its signature. It keeps hashes, and
// forgets a token that was not used for a generation. The zero value is empty.
type tokenCache struct {
	mu         sync.Mutex
	young, old map[[sha256.Size]byte]*token // guarded by mu
	bytes      int                          // guarded by mu; of young
}

// get returns nil for an unknown text.
func (c *tokenCache) get(text string) *token {
	hash := sha256.Sum256([]byte(text))
	c.mu.Lock()
	t, older := c.young[hash], c.old[hash]
	c.mu.Unlock()
	if t == nil && older != nil {
		c.put(text, older)
		return older
	}
	return t
}

func (c *tokenCache) put(text string, t *token) {
	hash := sha256.Sum256([]byte(text))
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.young == nil || c.bytes > cachedBytesMax {
		c.young, c.old, c.bytes = make(map[[sha256.Size]byte]*token), c.young, 0
	}
	c.young[hash] = t
	c.bytes += len(text)
}
