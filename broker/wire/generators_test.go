package wire_test

import (
	"reflect"
	"slices"

	"pgregory.net/rapid"

	"weida/broker/wire"
)

// number draws QUIC varints of every length.
func number(t *rapid.T, label string) uint64 {
	return rapid.OneOf(
		rapid.Uint64Range(0, 63), rapid.Uint64Range(64, 16383),
		rapid.Uint64Range(16384, 1<<30-1), rapid.Uint64Range(1<<30, 1<<62-1),
	).Draw(t, label)
}

func blob(t *rapid.T, limit int, label string) []byte {
	n := rapid.OneOf(rapid.IntRange(0, 40), rapid.Just(limit), rapid.IntRange(0, limit)).Draw(t, label+" length")
	fill := rapid.Byte().Draw(t, label)
	b := make([]byte, n)
	for i := range b {
		b[i] = fill + byte(i)
	}
	return b
}

func anyEvidence(t *rapid.T) wire.Evidence {
	p := rapid.SampledFrom([]wire.Persistence{wire.Written, wire.Flushed}).Draw(t, "persistence")
	switch rapid.IntRange(0, 2).Draw(t, "level") {
	case 0:
		return wire.Accepted()
	case 1:
		return wire.Stored(p)
	}
	return wire.Replicated(rapid.Uint32Range(2, wire.ReplicasMax).Draw(t, "replicas"), p)
}

func storedEvidence(t *rapid.T) wire.Evidence {
	return rapid.Custom(anyEvidence).Filter(func(e wire.Evidence) bool { return e.Replicas > 0 }).Draw(t, "stored")
}

func anyCode(t *rapid.T) wire.Code {
	return wire.Code(rapid.Uint64Range(1, 1<<40).Draw(t, "code"))
}

// anyFrame draws a frame whose every field is within its bounds.
func anyFrame(t *rapid.T) wire.Frame {
	kind := rapid.SampledFrom(allTypes).Draw(t, "type")
	detail := string(blob(t, 300, "detail"))
	switch kind {
	case wire.TypeOpenProducer:
		return &wire.OpenProducer{
			Queue:    string(blob(t, wire.QueueMax, "queue")),
			Producer: string(blob(t, wire.IDMax, "producer")), Want: anyEvidence(t),
		}
	case wire.TypeOpenInstance:
		return &wire.OpenProducer{
			Queue: string(blob(t, wire.QueueMax, "queue")), Producer: "p" + string(blob(t, wire.IDMax-1, "producer")),
			Want: anyEvidence(t), Instance: max(1, number(t, "instance")), Resume: number(t, "resume"),
		}
	case wire.TypeOpenConsumer:
		return &wire.OpenConsumer{
			Queue:        string(blob(t, wire.QueueMax, "queue")),
			Subscription: string(blob(t, wire.IDMax, "subscription")), Credit: number(t, "credit"),
		}
	case wire.TypeOpened:
		return &wire.Opened{
			Offer: anyEvidence(t), MessageMax: number(t, "max"), InFlight: number(t, "n"),
			InFlightSize: number(t, "size"), Delivered: number(t, "delivered"), Limit: number(t, "limit"),
			Low: number(t, "low"), Next: number(t, "next"),
		}
	case wire.TypePublish, wire.TypePublishWithin:
		f := &wire.Publish{Seq: number(t, "seq"), Low: number(t, "low"), Headers: blob(t, wire.HeadersMax, "headers")}
		if rapid.Bool().Draw(t, "want of its own") {
			f.Want = anyEvidence(t)
		}
		if kind == wire.TypePublishWithin {
			f.Within = rapid.Uint64Range(1, wire.WithinMax).Draw(t, "within")
		}
		f.Large, f.Stream, f.Length, f.Body = anyBody(t)
		return f
	case wire.TypeEvidence:
		f := &wire.EvidenceFrame{First: number(t, "first"), Count: max(1, number(t, "count")), Evidence: anyEvidence(t)}
		if f.Evidence.Replicas > 0 {
			f.Offset, f.Term = number(t, "offset"), number(t, "term")
		}
		return f
	case wire.TypeRefused:
		return &wire.Refused{Seq: number(t, "seq"), Code: anyCode(t), Detail: detail}
	case wire.TypeBelow:
		return &wire.Below{
			Seq: number(t, "seq"), Evidence: storedEvidence(t), Offset: number(t, "offset"),
			Term: number(t, "term"), Code: anyCode(t), Detail: detail,
		}
	case wire.TypeIndeterminate:
		return &wire.Indeterminate{Seq: number(t, "seq"), Code: anyCode(t), Detail: detail}
	}
	return anyConsumerFrame(t, kind, detail)
}

func anyConsumerFrame(t *rapid.T, kind wire.Type, detail string) wire.Frame {
	switch kind {
	case wire.TypeDeliver:
		f := &wire.Deliver{
			Offset: number(t, "offset"), Attempt: number(t, "attempt"), Term: number(t, "term"),
			Digest: digest, Headers: blob(t, wire.HeadersMax, "headers"),
			Producer: string(blob(t, wire.IDMax, "producer")), Seq: number(t, "seq"),
		}
		f.Large, f.Stream, f.Length, f.Body = anyBody(t)
		return f
	case wire.TypeCredit:
		return &wire.Credit{Limit: number(t, "limit")}
	case wire.TypeSettle:
		return &wire.Settle{
			Offset: number(t, "offset"), Attempt: number(t, "attempt"), Term: number(t, "term"),
			Verb: rapid.SampledFrom([]wire.Verb{wire.Accept, wire.Release, wire.Reject}).Draw(t, "verb"),
		}
	case wire.TypeSettled:
		return &wire.Settled{Offset: number(t, "offset"), Attempt: number(t, "attempt"), Code: wire.Code(number(t, "code"))}
	case wire.TypeError:
		return &wire.ErrorFrame{Code: anyCode(t), Detail: detail}
	case wire.TypeBodyHead:
		return &wire.BodyHead{Length: number(t, "length")}
	}
	return anyManageFrame(t, kind)
}

func anyManageFrame(t *rapid.T, kind wire.Type) wire.Frame {
	name := string(blob(t, wire.QueueMax, "queue"))
	id := string(blob(t, wire.IDMax, "id"))
	switch kind {
	case wire.TypeOpenPeek:
		return &wire.OpenPeek{Queue: name, From: number(t, "from"), Count: number(t, "count")}
	case wire.TypePeekEnd:
		return &wire.PeekEnd{Next: number(t, "next"), More: rapid.Bool().Draw(t, "more")}
	case wire.TypePurge:
		return &wire.Purge{Queue: name}
	case wire.TypePurged:
		return &wire.Purged{Count: number(t, "count"), Left: number(t, "left")}
	case wire.TypeUnsubscribe:
		return &wire.Unsubscribe{Queue: name, Subscription: id}
	case wire.TypeRetire:
		return &wire.Retire{Queue: name, Producer: id}
	case wire.TypeDone:
		return &wire.Done{}
	case wire.TypeRedirect:
		return &wire.Redirect{
			Queue: name, Term: number(t, "term"), Node: fingerprint(t), Host: "h" + string(blob(t, wire.HostMax-1, "host")),
			Port: rapid.Uint64Range(1, 65535).Draw(t, "port"),
		}
	case wire.TypeForwarded:
		return &wire.Forwarded{Client: fingerprint(t)}
	case wire.TypeOpenInventory:
		return &wire.OpenInventory{Queue: name, Group: number(t, "uid"), Producer: id}
	case wire.TypeOffsets:
		return &wire.Offsets{First: number(t, "first"), Count: number(t, "count")}
	case wire.TypeInventory:
		return &wire.Inventory{Bytes: number(t, "bytes"), Missing: number(t, "missing"), Next: number(t, "next")}
	case wire.TypeOpenExport:
		return &wire.OpenExport{Queue: name, Group: number(t, "uid"), From: number(t, "from"), End: number(t, "end")}
	case wire.TypeExportData:
		data := blob(t, wire.InlineMax, "data")
		return &wire.ExportData{Offset: number(t, "offset"), Length: number(t, "length"), Data: data}
	case wire.TypeSingle:
		return &wire.Single{}
	case wire.TypeOpenMembers:
		return &wire.OpenMembers{}
	case wire.TypeWatchNode:
		return &wire.WatchNode{Node: fingerprint(t)}
	case wire.TypeMember:
		f := &wire.Member{Node: fingerprint(t), Host: string(blob(t, wire.HostMax, "host"))}
		if f.Host != "" {
			f.Port = rapid.Uint64Range(1, 65535).Draw(t, "port")
		}
		return f
	case wire.TypeMembersEnd:
		return &wire.MembersEnd{Version: number(t, "version")}
	}
	return anyChannelFrame(t, kind)
}

func anyChannelFrame(t *rapid.T, kind wire.Type) wire.Frame {
	channel := max(1, number(t, "channel"))
	switch kind {
	case wire.TypeOpenChannels:
		return &wire.OpenChannels{}
	case wire.TypeChannelLimit:
		return &wire.ChannelLimit{Limit: number(t, "limit")}
	case wire.TypeChannelOpen:
		return &wire.ChannelOpen{Channel: channel}
	case wire.TypeChannelData:
		return &wire.ChannelData{Channel: channel, Data: append(blob(t, wire.ChannelDataMax-1, "data"), 1)}
	case wire.TypeChannelWindow:
		return &wire.ChannelWindow{Channel: channel, Limit: number(t, "limit")}
	case wire.TypeChannelEnd:
		return &wire.ChannelEnd{Channel: channel}
	case wire.TypeChannelReset:
		return &wire.ChannelReset{Channel: channel, Code: wire.Code(number(t, "code"))}
	case wire.TypeChannelStop:
		return &wire.ChannelStop{Channel: channel, Code: wire.Code(number(t, "code"))}
	}
	return anyDeliveryFrame(t, kind)
}

// anyDeliveryFrame draws the frames of leases, delays and policies.
func anyDeliveryFrame(t *rapid.T, kind wire.Type) wire.Frame {
	name, id := string(blob(t, wire.QueueMax, "queue")), string(blob(t, wire.IDMax, "id"))
	headers := blob(t, wire.HeadersMax, "headers")
	a, b, c, d := number(t, "a"), number(t, "b"), number(t, "c"), number(t, "d")
	switch kind {
	case wire.TypePublishTimed:
		f := &wire.Publish{Seq: a, Low: b, Within: a % (wire.WithinMax + 1), Delay: c, TTL: d, Headers: headers}
		if c == 0 {
			f.TTL = max(d, 1)
		}
		f.Large, f.Stream, f.Length, f.Body = anyBody(t)
		return f
	case wire.TypeSettleAfter:
		return &wire.Settle{Offset: a, Attempt: b, Term: c, Verb: wire.Release, Delay: max(d, 1)}
	case wire.TypeExtend:
		return &wire.Extend{Offset: a, Attempt: b, Term: c, Timeout: d}
	case wire.TypeExtended:
		return &wire.Extended{Offset: a, Attempt: b, Code: wire.Code(c)}
	case wire.TypeOpenReceive:
		return &wire.OpenReceive{Queue: name, Count: a, Wait: b, AckTimeout: c}
	case wire.TypeOpenLeases:
		return &wire.OpenLeases{Queue: name, Group: a}
	case wire.TypePublishRestored:
		return &wire.Publish{
			Seq: a, Delay: b, TTL: c, Headers: headers,
			Restored: &wire.Restored{Age: d, Dead: id, Attempts: a, UntrustedOrigin: b > c},
		}
	case wire.TypeOpenBackup:
		return &wire.OpenBackup{Queue: name, Group: a, From: b, End: c}
	case wire.TypeBackupInfo:
		return &wire.MessageInfo{
			Offset: a, Headers: headers, Backup: &wire.BackupInfo{OwnTTL: b, Age: c, UntrustedOrigin: b > c},
		}
	case wire.TypeOpenExportAll:
		return &wire.OpenExportAll{Queue: name, Group: a, From: b, End: c}
	case wire.TypeMessageInfo:
		return &wire.MessageInfo{Offset: a, Attempt: b, Delay: c, TTL: d, Dead: id, Headers: headers}
	case wire.TypeAskVersion:
		return &wire.AskVersion{Wanted: a}
	case wire.TypeVersion:
		return &wire.Version{Cluster: a}
	case wire.TypeOpenPeekAll:
		return &wire.OpenPeekAll{Queue: name, From: a, Count: b}
	case wire.TypeOpenNotified:
		return &wire.OpenConsumer{Queue: name, Subscription: id, Credit: a, Notices: true}
	case wire.TypePolicy:
		return &wire.Policy{MaxAttempts: a, AckTimeout: b, Backoff: c}
	case wire.TypeTimedOut:
		return &wire.TimedOut{Offset: a, Attempt: b}
	case wire.TypeLeased:
		return &wire.Leased{Group: a}
	case wire.TypeOpenBound:
		f := &wire.OpenProducer{Queue: name, Producer: id, Want: anyEvidence(t), Resume: b, Group: max(c, 1)}
		if id != "" {
			f.Instance = max(a, 1)
		}
		return f
	}
	return anyResumeFrame(t, kind)
}

func anyResumeFrame(t *rapid.T, kind wire.Type) wire.Frame {
	name, a, b, c := string(blob(t, wire.QueueMax, "queue")), number(t, "a"), number(t, "b"), number(t, "c")
	token := max(number(t, "token"), 1)
	switch kind {
	case wire.TypeOpenResumable:
		return &wire.OpenConsumer{Queue: name, Credit: a, Notices: true, Withdraws: true, Token: b, Decompresses: a > c}
	case wire.TypeSubscribed:
		n := rapid.SampledFrom([]int{1, 2, wire.SubscribedMax}).Draw(t, "deliveries")
		return &wire.Subscribed{Resumed: true, Open: slices.Repeat([]wire.DeliveryID{{Offset: a, Attempt: b, Term: c}}, n)}
	case wire.TypeWithdraw:
		return &wire.Settle{Offset: a, Attempt: b, Term: c, Verb: wire.Withdraw, Poll: token - 1}
	case wire.TypeWithdrawSeen:
		return &wire.Settle{Offset: a, Attempt: b, Term: c, Verb: wire.Withdraw, Seen: true}
	case wire.TypeRedelivery:
		return &wire.Redelivery{Offset: a}
	case wire.TypeDrain:
		return &wire.Drain{}
	case wire.TypeDrained:
		return &wire.Drained{Ready: a}
	case wire.TypeWithdrawCredit:
		return &wire.WithdrawCredit{}
	case wire.TypeCreditWithdrawn:
		return &wire.CreditWithdrawn{}
	case wire.TypeOpenMarkedPoll:
		return &wire.OpenReceive{Queue: name, Count: a, Wait: b, Token: token, Decompresses: a > c, Marks: true}
	case wire.TypeOpenPoll:
		return &wire.OpenReceive{Queue: name, Count: a, Wait: b, AckTimeout: c, Token: token, Decompresses: a > c}
	case wire.TypeWithdrawPoll:
		return &wire.WithdrawPoll{Queue: name, Token: token, Seen: []uint64{a, b, c}}
	}
	return anyCompressionFrame(t, kind)
}

func anyCompressionFrame(t *rapid.T, kind wire.Type) wire.Frame {
	a, b, length := number(t, "a"), number(t, "b"), max(number(t, "original length"), 1)
	codec := rapid.SampledFrom([]wire.Codec{wire.S2, wire.Zstd}).Draw(t, "codec")
	id, headers := string(blob(t, wire.IDMax, "id")), blob(t, wire.HeadersMax, "headers")
	switch kind {
	case wire.TypeOpenCompressing:
		f := &wire.OpenProducer{Queue: "q", Producer: id, Want: anyEvidence(t), Resume: a, Group: b, Compresses: true}
		if id != "" || a%2 == 0 {
			f.Instance = length
		}
		return f
	case wire.TypeCompression:
		return &wire.Compression{Codec: codec - wire.Codec(a%2)}
	case wire.TypeRepeat:
		return &wire.Repeat{Seq: a}
	case wire.TypePublishCompressed, wire.TypePublishKeyed, wire.TypePublishGrouped:
		f := &wire.Publish{Seq: a, Delay: b, Headers: headers, Codec: codec, OriginalLength: length}
		if f.Large, f.Stream, f.Length, f.Body = anyBody(t); a > b {
			f.Restored = &wire.Restored{Age: a, Dead: id}
		}
		if f.Grouped = kind == wire.TypePublishGrouped; kind == wire.TypePublishKeyed || f.Grouped && a%2 == 0 {
			if f.Key = "k" + string(blob(t, wire.IdempotencyKeyMax-1, "key")); b%2 == 0 {
				f.Codec, f.OriginalLength = wire.NoCodec, 0
			}
		}
		return f
	case wire.TypePublishInOrder:
		f := &wire.Publish{Seq: a, Headers: headers, InOrder: true, Grouped: a%2 == 0}
		if f.Large, f.Stream, f.Length, f.Body = anyBody(t); a > b {
			f.Restored, f.CopiedTo = &wire.Restored{Dead: id}, []uint64{b, a}
		}
		return f
	case wire.TypeOpenCopies:
		return &wire.OpenCopies{Queue: "demo", Group: a}
	case wire.TypeOpenPaced:
		return &wire.OpenConsumer{
			Notices: true, Withdraws: true, Window: max(a, 1), Priority: int32(b), Owner: "n1", HandsOver: b%2 == 0,
			DelaysLonger: b%3 == 0,
		}
	case wire.TypeFetch:
		return &wire.Fetch{Limit: a}
	case wire.TypeSync:
		return &wire.Sync{}
	case wire.TypeCancel:
		return &wire.Cancel{}
	case wire.TypeFinish:
		return &wire.Finish{}
	case wire.TypeOpenReader:
		return &wire.OpenReader{From: wire.Start{Kind: wire.StartTime, Value: a}, End: b, Clamp: a < b}
	case wire.TypeReading:
		return &wire.Reading{At: wire.Cursor{Offset: a, Epoch: b}, End: b, Truncated: a < b}
	case wire.TypeRecord:
		return &wire.Record{Offset: a, Length: b, Headers: trace, Data: []byte("x")}
	case wire.TypeGap:
		return &wire.Gap{Reason: wire.GapLost, End: max(a, 1), Next: wire.Cursor{UID: b}}
	case wire.TypeAskHistory:
		return &wire.AskHistory{Queue: "demo", Name: string(blob(t, wire.IDMax, "name"))}
	case wire.TypeReaderInfo:
		return &wire.ReaderInfo{Name: "audit", Cursor: wire.Cursor{UID: a, Offset: b}}
	case wire.TypeHistoryInfo:
		return &wire.HistoryInfo{First: a, Missed: b}
	case wire.TypeChangeReader:
		return &wire.ChangeReader{Action: wire.ReaderDelete, Cursor: wire.Cursor{Epoch: a}, Condition: b}
	case wire.TypeAskQueue:
		return &wire.AskQueue{Queue: "demo"}
	case wire.TypeQueueInfo:
		return &wire.QueueInfo{Description: string(blob(t, wire.IDMax, "json"))}
	case wire.TypeCutHistory:
		return &wire.CutHistory{UID: a, Before: b}
	case wire.TypeResend:
		return &wire.Resend{Open: []wire.DeliveryID{{Offset: a, Attempt: b}}}
	case wire.TypeOfPoll:
		return &wire.OfPoll{Token: a%wire.InstanceMax + 1}
	case wire.TypeCopies:
		return &wire.Copies{Target: a, First: b, Count: a / 2}
	case wire.TypeDeliverCompressed:
		f := &wire.Deliver{Offset: a, Term: b, Producer: id, Headers: headers, Codec: codec, OriginalLength: length}
		f.Large, f.Stream, f.Length, f.Body = anyBody(t)
		return f
	}
	return anyExchangeFrame(t, kind)
}

func anyExchangeFrame(t *rapid.T, kind wire.Type) wire.Frame {
	name, n := string(blob(t, wire.QueueMax, "name")), number(t, "n")
	switch kind {
	case wire.TypeOpenExchange:
		return &wire.OpenExchange{Exchange: name, Producer: string(blob(t, wire.IDMax, "id")), Want: anyEvidence(t)}
	case wire.TypeRouted:
		detail, stored := string(blob(t, wire.CopyDetailMax, "detail")), wire.Stored(wire.Written)
		c := rapid.SampledFrom([]wire.Copy{
			{Queue: name, Answer: wire.TypeEvidence, Evidence: wire.Accepted()},
			{Queue: name, Answer: wire.TypeEvidence, Evidence: stored, Offset: n, Term: n, Repeat: true},
			{Queue: name, Answer: wire.TypeBelow, Evidence: stored, Offset: n, Term: n, Code: wire.NotReached, Detail: detail},
			{Queue: name, Answer: wire.TypeRefused, Code: wire.QueueFull, Detail: detail},
			{Queue: name, Answer: wire.TypeIndeterminate, Code: wire.ConnectionLost},
		}).Draw(t, "copy")
		count := rapid.IntRange(1, wire.RoutedCopiesMax).Draw(t, "copies")
		return &wire.Routed{Seq: n, More: n%2 == 0, Copies: slices.Repeat([]wire.Copy{c}, count)}
	}
	return anyHolderFrame(t, kind)
}

func anyHolderFrame(t *rapid.T, kind wire.Type) wire.Frame {
	n, failure := number(t, "n"), "e"+string(blob(t, wire.SettleErrorMax-1, "error"))
	from, id := "h"+string(blob(t, wire.HostMax-1, "from")), string(blob(t, wire.IDMax, "id"))
	switch kind {
	case wire.TypeSettleFailed:
		if n%2 == 0 {
			return &wire.Settle{Offset: n, Verb: wire.Reject, Error: failure}
		}
		return &wire.Settle{Offset: n, Verb: wire.Release, Delay: number(t, "delay"), Error: failure}
	case wire.TypeForwardedFrom:
		return &wire.Forwarded{Client: fingerprint(t), From: from}
	case wire.TypeOpenPeekDetails:
		return &wire.OpenPeekDetails{Queue: id, From: n, Count: number(t, "count")}
	case wire.TypeMessageDetails:
		return &wire.MessageDetails{Age: n, Error: failure, Held: n%2 == 0, Subscription: id, Client: id, From: from}
	}
	panic("no generator for " + kind.String())
}

func fingerprint(t *rapid.T) [32]byte {
	return [32]byte(rapid.SliceOfN(rapid.Byte(), 32, 32).Draw(t, "fingerprint"))
}

func anyBody(t *rapid.T) (large bool, stream, length uint64, body []byte) {
	if rapid.Bool().Draw(t, "large") {
		return true, number(t, "stream"), rapid.Uint64Range(wire.InlineMax+1, 1<<62-1).Draw(t, "length"), nil
	}
	return false, 0, 0, blob(t, wire.InlineMax, "body")
}

// same compares frames; absent and empty bytes are the same on the wire.
func same(a, b wire.Frame) bool { return reflect.DeepEqual(filled(a), filled(b)) }

func filled(f wire.Frame) any {
	v := reflect.ValueOf(f).Elem()
	w := reflect.New(v.Type()).Elem()
	w.Set(v)
	for i := range w.NumField() {
		if field := w.Field(i); field.Type() == reflect.TypeFor[[]byte]() && field.IsNil() {
			field.SetBytes([]byte{})
		}
	}
	return w.Interface()
}
