package issuer

// Replace makes a new key with a given id the only one.
func (p *Provider) Replace(id string) {
	p.Rotate()
	p.Withdraw()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.keys[0].KeyID = id
}
