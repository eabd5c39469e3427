package wire

// Redirect names the leader of a queue, or a replica that may know the leader. It answers a stream's first frame, or
// ends a stream after a leader change. Unanswered messages are then indeterminate.
type Redirect struct {
	Queue string
	Term  uint64   // the leader's term; 0 if Node is a replica and the leader is unknown
	Node  [32]byte // fingerprint of the key that the node at the address must prove
	Host  string   // name or address
	Port  uint64   // UDP
}

// Type is TypeRedirect.
func (*Redirect) Type() Type { return TypeRedirect }

// Addr returns host:port.
func (f *Redirect) Addr() string { return joinHostPort(f.Host, f.Port) }

func (f *Redirect) encode(e *enc) {
	e.text(f.Queue)
	e.uint(f.Term)
	e.raw(f.Node[:])
	e.text(f.Host)
	e.uint(f.Port)
}

func (f *Redirect) decode(d *dec) {
	f.Queue = d.text(QueueMax, "queue name")
	f.Term = d.uint()
	f.Node = d.fingerprint()
	f.Host = d.text(HostMax, "host")
	f.Port = d.uint()
	if d.err == nil && (f.Host == "" || f.Port == 0 || f.Port > 65535) {
		d.fail("a redirect to no address")
	}
}

// Forwarded precedes the first frame of a stream that a node opens on behalf of a client. Only a node may send it.
// With From it is a FORWARDED_FROM on the wire.
type Forwarded struct {
	Client [32]byte // fingerprint of the key that the client proved to the node
	From   string   // the address of the client
}

// Type is TypeForwarded or TypeForwardedFrom.
func (f *Forwarded) Type() Type {
	if f != nil && f.From != "" {
		return TypeForwardedFrom
	}
	return TypeForwarded
}

func (f *Forwarded) encode(e *enc) {
	if e.raw(f.Client[:]); f.From != "" {
		e.text(f.From)
	}
}

// decode reads the frame that f.Type names.
func (f *Forwarded) decode(d *dec) {
	if f.Client = d.fingerprint(); f.From != "" {
		f.From = d.someText(HostMax, "address")
	}
}

// Single precedes a stream's first frame. It asks the node to forward the stream instead of redirecting the client.
type Single struct{}

// Type is TypeSingle.
func (*Single) Type() Type { return TypeSingle }

func (*Single) encode(*enc) {}
func (*Single) decode(*dec) {}
