package credit

// creditOf returns the Allow with all the credit that the limits give a consumer now.
func (f *Flow) creditOf(c *consumer) Action {
	window, burst := f.windowOf(c)
	total := c.ended + window
	if !c.NoAck {
		total = c.arrived + window
		if limit := f.ownLimit(c); limit > 0 {
			total = min(total, c.ended+c.committing+limit)
		}
		if f.count.pending && c.mayDrop() {
			total = max(total, c.allowed)
		}
		if f.shared.limit > 0 {
			total = min(total, c.ended+c.open+f.shared.placesFor(c))
		}
	}
	return Action{Kind: Allow, Consumer: c.id, Total: total, ForSmall: !burst && c.arrived == 0 && total > FirstWindow}
}

func (c *consumer) takesCredit() bool { return c.running && c.pauses == 0 }

// raise gives a consumer more credit if the limits allow that.
func (f *Flow) raise(c *consumer) {
	if !c.takesCredit() {
		return
	}
	if a := f.creditOf(c); a.Total > c.allowed {
		a.ByClient = !c.NoAck && (c.limit > 0 || f.shared.limit > 0)
		f.allow(c, a)
	}
}

// adapt sets a consumer's credit after a pause or a change of a limit. The credit may fall.
func (f *Flow) adapt(c *consumer) {
	if c.takesCredit() {
		a := f.creditOf(c)
		a.ByClient = a.Total != c.allowed
		a.Keeps = !f.shared.stuck
		f.allow(c, a)
	}
}

// allow adds an Allow to the actions. The next message may come from any publisher, so a queue that drops messages
// must soon learn of all the room that the client has made.
func (f *Flow) allow(c *consumer, a Action) {
	c.allowed = a.Total
	f.actions = append(f.actions, a)
	if a.ByClient && c.mayDrop() && !c.syncDue {
		c.syncDue = true
		f.startTimer(syncTimer, c)
	}
}

func (f *Flow) raiseAll() {
	for _, c := range f.consumers {
		f.raise(c)
	}
}

// adaptAll follows a change of a prefetch count.
func (f *Flow) adaptAll() {
	for _, c := range f.consumers {
		if !c.NoAck {
			f.adapt(c)
		}
	}
}
