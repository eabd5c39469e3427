package wire

// The frames of this file read and manage a queue's history.

// OpenReader starts the stream of a reader. The node answers with Opened and Reading, and then sends Record and Gap
// frames in order of offset. Done follows the last one. The client sends only Fetch, and ends the stream.
type OpenReader struct {
	Queue  string
	From   Start
	End    uint64 // the offset before which the reader ends; 0 for none
	Window uint64 // the first Fetch.Limit
	Follow bool   // wait for new messages; otherwise the reader ends at Reading.End at the latest
	Clamp  bool   // a StartOffset outside the history means its nearest end

	// With a Name, the stored position replaces From. Token is a random number above 0 that identifies the reader.
	Name   string
	Token  uint64
	Reset  bool // From replaces the stored position
	Resume bool // From is used if no other reader has had the name since
}

// Type is TypeOpenReader.
func (*OpenReader) Type() Type { return TypeOpenReader }

func (f *OpenReader) encode(e *enc) {
	e.text(f.Queue)
	e.byte(byte(f.From.Kind))
	e.uint(f.From.Value)
	e.cursor(f.From.Cursor)
	e.uint(f.End)
	e.uint(f.Window)
	e.bool(f.Follow)
	e.bool(f.Clamp)
	e.text(f.Name)
	e.uint(f.Token)
	e.bool(f.Reset)
	e.bool(f.Resume)
}

func (f *OpenReader) decode(d *dec) {
	f.Queue = d.text(QueueMax, "queue name")
	f.From = Start{StartKind(d.byte()), d.uint(), d.cursor()}
	f.End, f.Window, f.Follow, f.Clamp = d.uint(), d.uint(), d.bool(), d.bool()
	f.Name, f.Token, f.Reset, f.Resume = d.text(IDMax, "reader name"), d.uint(), d.bool(), d.bool()
	if f.From.Kind > StartCursor || f.Name != "" && f.Token == 0 {
		d.fail("the kind of start is unknown, or a name has no token")
	}
}

// Reading says where a reader begins, and what the history has at that moment.
type Reading struct {
	At         Cursor
	First, End uint64
	Truncated  bool // the reader has asked for a time of which some messages were cut
	Waits      bool // another reader has the name; the client answers with a Fetch, and more Readings follow
}

// Type is TypeReading.
func (*Reading) Type() Type { return TypeReading }

func (f *Reading) encode(e *enc) {
	e.cursor(f.At)
	e.uint(f.First)
	e.uint(f.End)
	e.bool(f.Truncated)
	e.bool(f.Waits)
}

func (f *Reading) decode(d *dec) { *f = Reading{d.cursor(), d.uint(), d.uint(), d.bool(), d.bool()} }

// Record is a message of a history, or a piece of one. The pieces follow each other. If the node cannot read a piece,
// it begins the message again or sends a Gap.
type Record struct {
	Offset, Epoch uint64
	Time          uint64 // of the publish, in milliseconds since 1970
	Length        uint64 // of the whole body
	At            uint64 // the position of Data in the body
	Headers       []byte // only in the first piece
	Data          []byte // at most InlineMax bytes
}

// Type is TypeRecord.
func (*Record) Type() Type { return TypeRecord }

// Size returns the bytes that the frame counts against Fetch.Limit.
func (f *Record) Size() uint64 { return uint64(deliverOverhead + len(f.Headers) + len(f.Data)) }

func (f *Record) encode(e *enc) {
	e.uint(f.Offset)
	e.uint(f.Epoch)
	e.uint(f.Time)
	e.uint(f.Length)
	e.uint(f.At)
	e.bytes(f.Headers)
	e.bytes(f.Data)
}

func (f *Record) decode(d *dec) {
	f.Offset, f.Epoch, f.Time, f.Length, f.At = d.uint(), d.uint(), d.uint(), d.uint(), d.uint()
	f.Headers, f.Data = d.bytes(largeHeadersMax, "headers"), d.bytes(InlineMax, "data")
}

// AskHistory requests a ReaderInfo for each named reader, or only for Name, and then HistoryInfo.
type AskHistory struct{ Queue, Name string }

// Type is TypeAskHistory.
func (*AskHistory) Type() Type { return TypeAskHistory }

func (f *AskHistory) encode(e *enc) { e.text(f.Queue); e.text(f.Name) }

func (f *AskHistory) decode(d *dec) {
	f.Queue, f.Name = d.text(QueueMax, "queue name"), d.text(IDMax, "reader name")
}

// ReaderInfo describes a named reader.
type ReaderInfo struct {
	Name   string
	Cursor Cursor
	Held   bool // a connected reader has the name
}

// Type is TypeReaderInfo.
func (*ReaderInfo) Type() Type { return TypeReaderInfo }

func (f *ReaderInfo) encode(e *enc) { e.text(f.Name); e.cursor(f.Cursor); e.bool(f.Held) }
func (f *ReaderInfo) decode(d *dec) {
	*f = ReaderInfo{d.text(IDMax, "reader name"), d.cursor(), d.bool()}
}

// HistoryInfo describes a queue's history.
type HistoryInfo struct {
	UID        uint64
	First, End uint64 // the lowest offset, and that of the next message
	Messages   uint64
	Bytes      uint64 // as the limit counts them
	Oldest     uint64 // the time of the oldest message in milliseconds since 1970, or 0; earlier after a purge
	Connected  uint64 // the readers that have a stream
	Missed     uint64 // the messages in the gaps that this node has reported since it opened the queue
}

// Type is TypeHistoryInfo.
func (*HistoryInfo) Type() Type { return TypeHistoryInfo }

func (f *HistoryInfo) encode(e *enc) {
	for _, v := range [...]uint64{f.UID, f.First, f.End, f.Messages, f.Bytes, f.Oldest, f.Connected, f.Missed} {
		e.uint(v)
	}
}

func (f *HistoryInfo) decode(d *dec) {
	*f = HistoryInfo{d.uint(), d.uint(), d.uint(), d.uint(), d.uint(), d.uint(), d.uint(), d.uint()}
}

// ReaderAction is what a ChangeReader does.
type ReaderAction uint8

// The actions. All but ReaderAdvance are refused while a connected reader has the name.
const (
	ReaderSet     ReaderAction = iota // stores the cursor
	ReaderAdvance                     // stores it if the last reader of the name has had the token Condition
	ReaderCreate                      // stores it if the name is new
	ReaderReplace                     // stores it if the stored offset is Condition
	ReaderDelete                      // forgets the name
)

// ChangeReader changes a named reader. Done answers it. It is safe to repeat.
type ChangeReader struct {
	Queue, Name string
	Action      ReaderAction
	Cursor      Cursor
	Condition   uint64
}

// Type is TypeChangeReader.
func (*ChangeReader) Type() Type { return TypeChangeReader }

func (f *ChangeReader) encode(e *enc) {
	e.text(f.Queue)
	e.text(f.Name)
	e.byte(byte(f.Action))
	e.cursor(f.Cursor)
	e.uint(f.Condition)
}

func (f *ChangeReader) decode(d *dec) {
	f.Queue, f.Name = d.text(QueueMax, "queue name"), d.text(IDMax, "reader name")
	f.Action, f.Cursor, f.Condition = ReaderAction(d.byte()), d.cursor(), d.uint()
	if f.Action > ReaderDelete {
		d.fail("the action is unknown")
	}
}

// CutHistory removes the messages below the offset Before from a queue's history. It needs the admin permission for the
// queue. Purged answers it, and its Left counts the messages that the history still has.
type CutHistory struct {
	Queue  string
	UID    uint64 // 0 fits any
	Before uint64
}

// Type is TypeCutHistory.
func (*CutHistory) Type() Type { return TypeCutHistory }

func (f *CutHistory) encode(e *enc) { e.text(f.Queue); e.uint(f.UID); e.uint(f.Before) }
func (f *CutHistory) decode(d *dec) {
	*f = CutHistory{d.text(QueueMax, "queue name"), d.uint(), d.uint()}
}

// RestoredPlace is the place that a restored message has had in a history.
type RestoredPlace struct {
	Offset  uint64 // the message gets it, unless the queue has passed it
	Time    uint64 // as in Record
	Settled bool   // the message is only for readers
}
