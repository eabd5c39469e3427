// Package load runs producers and consumers that record a history.
//
// A Generator runs clients that behave at random. They work in sessions, each on a connection of its own, and a session
// may end as if its program had crashed. Producers publish bodies of every size and resend what an earlier session left
// undecided. Consumers accept, release, reject or keep their deliveries.
//
// A scenario that needs orderly clients builds them from the same parts: Message, Attachment and Peek.
package load
