package feature

const (
	// SeveralDeadReplies lets one dead letter go to several addresses of direct reply-to.
	SeveralDeadReplies = 10
	// WaitingSources lets a restored source wait for the operator, and a file source start at a line.
	WaitingSources = 10
)
