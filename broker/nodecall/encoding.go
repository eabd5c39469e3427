package nodecall

import (
	"cmp"
	"io"

	jsonv2 "github.com/go-json-experiment/json"
	json "github.com/go-json-experiment/json/v1" // as encoding/json, and decodes faster

	"weida/broker/api/status"
	"weida/broker/wire"
)

// form says where the JSON of a call has its request and its reply:
//
//	{"op": NAME, "group": UID, KEY: REQUEST}
//	{KEY: REPLY} or {"code": CODE, "text": TEXT}
type form struct {
	request, reply string // the keys
	// users puts the call into the op "users". The request is then {"op": "users", "users": {"uid": UID, "kind": KIND,
	// KEY: REQUEST}}, and the reply is {"users": {KEY: REPLY}}. Without a key for the reply, it is {"users": REPLY}.
	users bool
	kind  status.UserKind
}

// releasedForms has the forms of the calls that releases up to cluster version 8 know. It never changes.
var releasedForms = map[string]form{
	"amqp":     {request: "amqp", reply: "amqp"},
	"applied":  {request: "version", reply: "reply"},
	"groups":   {request: "request", reply: "facts"},
	"https":    {request: "request", reply: "https"},
	"link":     {request: "to", reply: "linkLost"},
	"owner":    {request: "owner", reply: "owner"},
	"redrive":  {request: "redrive", reply: "redrive"},
	"slow":     {request: "slow", reply: "slow"},
	"transfer": {request: "to", reply: "reply"},

	"backlog":          {users: true, request: "backlog", reply: "backlog"},
	"count":            {users: true, request: "count", reply: "counts"},
	"endProducers":     {users: true, request: "end", reply: "ended", kind: status.Producers},
	"endSubscriptions": {users: true, request: "end", reply: "ended", kind: status.Subscriptions},
	"hold":             {users: true, request: "hold", reply: "moved"},
	"loss":             {users: true, request: "loss", reply: "loss"},
	"messageGroups":    {users: true, request: "groups", reply: "groups"},
	"producers":        {users: true, request: "page", kind: status.Producers},
	"subscriptions":    {users: true, request: "page", reply: "subscriptions", kind: status.Subscriptions},
}

func formOf(call string) form {
	return cmp.Or(releasedForms[call], form{request: "request", reply: "reply"})
}

// object is a JSON object whose values are not decoded yet.
type object map[string]json.RawMessage

// request is a call that another node has sent.
type request struct {
	call string
	uid  uint64
	body json.RawMessage
}

func encodeRequest[Q any](call string, uid uint64, q Q) ([]byte, error) {
	f := formOf(call)
	body, err := json.Marshal(q)
	if err != nil {
		return nil, err
	}
	if f.users {
		users := object{"uid": plain(uid), "kind": plain(f.kind), f.request: body}
		return json.Marshal(object{"op": plain("users"), "users": plain(users)})
	}
	return json.Marshal(object{"op": plain(call), "group": plain(uid), f.request: body})
}

func decodeRequest(b []byte) (request, error) {
	var head struct {
		Op    string
		Group uint64
		Users struct {
			UID  uint64
			Kind status.UserKind
		}
	}
	fields, err := decode[object](b)
	if err = cmp.Or(err, json.Unmarshal(b, &head)); err != nil || head.Op != "users" {
		return request{head.Op, head.Group, fields[formOf(head.Op).request]}, err
	}
	fields, err = decode[object](fields["users"])
	for call, f := range releasedForms {
		if f.users && f.kind == head.Users.Kind && fields[f.request] != nil {
			return request{call, head.Users.UID, fields[f.request]}, nil
		}
	}
	return request{call: head.Op}, err
}

// encodeReply leaves out zero fields, which are half of the facts about a group.
func encodeReply[A any](call string, a A) ([]byte, error) {
	f := formOf(call)
	b, err := jsonv2.Marshal(a, json.DefaultOptionsV1(), jsonv2.OmitZeroStructFields(true))
	if f.reply != "" {
		b = within(f.reply, b)
	}
	if f.users {
		b = within("users", b)
	}
	return b, err
}

func encodeRefusal(code wire.Code, text string) ([]byte, error) {
	return json.Marshal(object{"code": plain(uint64(code)), "text": plain(text)})
}

func decodeReply[A any](call string, r io.Reader) (a A, err error) {
	var fields object
	if err := jsonv2.UnmarshalRead(r, &fields); err != nil {
		return a, err
	}
	if code, _ := decode[uint64](fields["code"]); code != 0 {
		text, _ := decode[string](fields["text"]) // the code alone says enough
		return a, &wire.Error{Code: wire.Code(code), Detail: text}
	}
	f := formOf(call)
	if f.users && f.reply == "" {
		return decode[A](fields["users"])
	}
	if f.users {
		if fields, err = decode[object](fields["users"]); err != nil {
			return a, err
		}
	}
	return decode[A](fields[f.reply])
}

// decode returns the zero value for a key that is missing, because releases leave such values out.
func decode[T any](b json.RawMessage) (v T, err error) {
	if len(b) > 0 {
		err = json.Unmarshal(b, &v)
	}
	return v, err
}

// plain encodes a value whose encoding cannot fail.
func plain[T ~string | uint64 | object](v T) json.RawMessage {
	b, _ := json.Marshal(v)
	return b
}

// within returns the object that has one value under a key.
func within(key string, value []byte) []byte {
	return append(append([]byte(`{"`+key+`":`), value...), '}')
}
