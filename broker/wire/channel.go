package wire

// Limits of the channels of a stream, in bytes.
const (
	// ChannelDataMax bounds the data of one CHANNEL_DATA frame.
	ChannelDataMax = 64 << 10
	// ChannelWindowMin is how much each side may send on a new channel before it gets a CHANNEL_WINDOW.
	ChannelWindowMin = 64 << 10
)

// OpenChannels is the first frame of a stream that carries channels. A channel carries what a stream of its own would.
type OpenChannels struct{}

// Type is TypeOpenChannels.
func (*OpenChannels) Type() Type { return TypeOpenChannels }

func (*OpenChannels) encode(*enc) {}
func (*OpenChannels) decode(*dec) {}

// ChannelLimit lets the client open the channels up to the number Limit.
type ChannelLimit struct{ Limit uint64 }

// Type is TypeChannelLimit.
func (*ChannelLimit) Type() Type { return TypeChannelLimit }

func (f *ChannelLimit) encode(e *enc) { e.uint(f.Limit) }
func (f *ChannelLimit) decode(d *dec) { f.Limit = d.uint() }

// ChannelOpen opens a channel. The numbers start at 1 and rise by one.
type ChannelOpen struct{ Channel uint64 }

// Type is TypeChannelOpen.
func (*ChannelOpen) Type() Type { return TypeChannelOpen }

func (f *ChannelOpen) encode(e *enc) { e.uint(f.Channel) }
func (f *ChannelOpen) decode(d *dec) { f.Channel = d.channel() }

// ChannelData carries the next bytes of a channel. They need not end with a frame.
type ChannelData struct {
	Channel uint64
	Data    []byte // not empty
}

// Type is TypeChannelData.
func (*ChannelData) Type() Type { return TypeChannelData }

func (f *ChannelData) encode(e *enc) { e.uint(f.Channel); e.bytes(f.Data) }

func (f *ChannelData) decode(d *dec) {
	f.Channel = d.channel()
	if f.Data = d.bytes(ChannelDataMax, "data"); len(f.Data) == 0 {
		d.fail("the data is empty")
	}
}

// ChannelWindow lets the other side send Limit bytes on a channel, counted from the channel's beginning.
type ChannelWindow struct{ Channel, Limit uint64 }

// Type is TypeChannelWindow.
func (*ChannelWindow) Type() Type { return TypeChannelWindow }

func (f *ChannelWindow) encode(e *enc) { e.uint(f.Channel); e.uint(f.Limit) }
func (f *ChannelWindow) decode(d *dec) { f.Channel = d.channel(); f.Limit = d.uint() }

// ChannelEnd ends the sender's side of a channel after its last data.
type ChannelEnd struct{ Channel uint64 }

// Type is TypeChannelEnd.
func (*ChannelEnd) Type() Type { return TypeChannelEnd }

func (f *ChannelEnd) encode(e *enc) { e.uint(f.Channel) }
func (f *ChannelEnd) decode(d *dec) { f.Channel = d.channel() }

// ChannelReset aborts the sender's side of a channel. The receiver discards the data that it has not read.
type ChannelReset struct {
	Channel uint64
	Code    Code
}

// Type is TypeChannelReset.
func (*ChannelReset) Type() Type { return TypeChannelReset }

func (f *ChannelReset) encode(e *enc) { e.uint(f.Channel); e.uint(uint64(f.Code)) }
func (f *ChannelReset) decode(d *dec) { f.Channel = d.channel(); f.Code = d.codeOrOK() }

// ChannelStop says that the sender reads no more from a channel.
type ChannelStop struct {
	Channel uint64
	Code    Code
}

// Type is TypeChannelStop.
func (*ChannelStop) Type() Type { return TypeChannelStop }

func (f *ChannelStop) encode(e *enc) { e.uint(f.Channel); e.uint(uint64(f.Code)) }
func (f *ChannelStop) decode(d *dec) { f.Channel = d.channel(); f.Code = d.codeOrOK() }

func (d *dec) channel() uint64 {
	n := d.uint()
	if n == 0 {
		d.fail("the channel is 0")
	}
	return n
}
