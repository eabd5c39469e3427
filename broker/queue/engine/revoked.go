package engine

import "weida/broker/queue"

// EndRevoked returns the commands that take back the deliveries of the identities that may no longer consume. held
// reports whether any of them holds a delivery or may get one.
//
// A connected consumer gets no command. Its stream ends by itself, and tells the client why.
func (q *Queue) EndRevoked(mayConsume func(identity [32]byte) bool) (commands []queue.Command, held bool) {
	all := read(q, (*queue.State).ListSubscriptions)
	for _, s := range all {
		if s.Session == 0 && s.Unsettled == 0 || s.Identity == [32]byte{} || mayConsume(s.Identity) {
			continue
		}
		held = true
		if s.Session == 0 || q.streams.consumer(s.Session) == nil { // also the holder of leases
			commands = append(commands, closeCommand(s.ID, s.Session))
		}
	}
	return commands, held
}
