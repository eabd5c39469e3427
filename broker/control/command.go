package control

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"

	"weida/internal/varint"
)

// commandVersion is the first byte of every command. It identifies both the encoding and the validation rules. When a
// limit or a rule changes, the version rises and older commands keep their own rules, so that every build applies a log
// in the same way.
//
// Version 1 has one node and one replica per queue, and its Observe carries the placement. Version 2 adds nodes,
// placements and their steps.
const commandVersion = 2

// Command is one entry of the control log: exactly one of its pointers is set.
type Command struct {
	// Rules is the command version of an older build that wrote the command. 0 means this build's version.
	Rules int

	EndRestore *EndRestore // from an operator

	Mutation *Mutation // from a user
	Observe  *Observe  // from a reconciler
	Remove   *Remove   // from a reconciler
	Found    *Found    // the first entry of a cluster
	Register *Register // from a node, about itself
	Place    *Place    // from the control leader
	Reached  *Reached  // from the group's leader
	Gone     *Gone     // from the replica's node
	Lost     *Lost     // from the replica's node
	Stuck    *Stuck    // from the group's leader
	Raise    *Raise    // from the control leader
	Recover  *Recover  // from an operator
	Bind     *Bind     // from a user
	CopyNote *CopyNote // from a node that has copies for exclusive queues
	Owners   *Owners   // from the leader of the queues

	SetPlacement *SetPlacement // from an operator, and from the control leader at the end of a rebalance
}

// Observe records a reconciler's report on a resource. For a node only Status.Conditions is used, and for the control
// group only Made.
type Observe struct {
	Kind Kind
	UID  uint64
	// Generation is the generation of the spec that the reconciler worked on.
	Generation uint64
	// Epoch is the epoch of the placement that the reconciler worked on.
	Epoch uint64
	// Status replaces the current status, except for the placement fields. Its ObservedGeneration is at most Generation,
	// and never decreases.
	Status Status
	// Made are the replicas that were seen to hold the log.
	Made []uint64
}

// Remove deletes the record of a resource. It is the last step of a deletion.
type Remove struct {
	Kind Kind
	UID  uint64
	// Replica is a replica that is known to be destroyed (of a connector: stopped), or 0. All others are retired.
	Replica uint64
}

// Numbers of commands on disk, never reused.
const (
	numberMutation         = 1
	numberObserve          = 2
	numberRemove           = 3
	numberFound            = 4
	numberRegister         = 5
	numberPlace            = 6
	numberReached          = 7
	numberGone             = 8
	numberLost             = 9
	numberStuck            = 10
	numberPlaceFromScratch = 11 // a Place with the Anew flag
	numberRegisterNonce    = 12 // a Register with a nonce
	numberDamaged          = 13 // a Lost with a kind
	numberRaise            = 14
	numberTokenMutation    = 20 // a Mutation, and then its client's tokens
)

// Flag bits for the optional fields of an encoded mutation.
const (
	hasQueue = 1 << iota
	hasConnector
	hasExpected
	hasDrain
	hasNode   // since version 2
	hasWant   // since version 2
	hasClient // since cluster version 4
	hasPolicy // since cluster version 5
	hasAll    = hasAll1 | hasNode | hasWant | hasClient | hasPolicy
	hasAll1   = hasQueue | hasConnector | hasExpected | hasDrain
)

// rules returns the version whose validation rules apply to the command.
func (c Command) rules() int {
	return cmp.Or(c.Rules, commandVersion)
}

// Append appends the encoded command to dst. Every command can be encoded, even one that will be refused.
func (c Command) Append(dst []byte) []byte {
	c.one()
	if c.Raise != nil {
		return c.Raise.append(dst)
	}
	return appendExtensions(c.appendFixed(dst), c.extensions())
}

// appendFixed appends what precedes the extension block.
func (c Command) appendFixed(dst []byte) []byte {
	dst = append(dst, byte(c.rules()))
	switch {
	case c.Mutation != nil && c.Mutation.hasTokens():
		return appendTokens(c.Mutation.append(append(dst, numberTokenMutation)), c.Mutation.Client.Tokens)
	case c.Mutation != nil:
		return c.Mutation.append(append(dst, numberMutation))
	case c.Observe != nil:
		return c.Observe.append(append(dst, numberObserve), c.rules())
	case c.EndRestore != nil:
		return c.EndRestore.append(dst)
	case c.CopyNote != nil:
		return c.CopyNote.append(dst)
	case c.Owners != nil:
		return c.Owners.append(dst)
	case c.Found != nil:
		return c.Found.append(append(dst, numberFound))
	case c.Register != nil:
		return c.Register.append(append(dst, c.Register.number()))
	case c.Place != nil:
		number := byte(numberPlace)
		if c.Place.Anew {
			number = numberPlaceFromScratch
		}
		return c.Place.append(append(dst, number))
	case c.Reached != nil:
		dst = appendText(append(dst, numberReached), string(c.Reached.Kind))
		return varint.Append(dst, c.Reached.UID, c.Reached.Epoch)
	case c.Stuck != nil:
		dst = appendText(append(dst, numberStuck), string(c.Stuck.Kind))
		return varint.Append(dst, c.Stuck.UID, c.Stuck.Epoch)
	case c.Gone != nil:
		dst = appendText(append(dst, numberGone), string(c.Gone.Kind))
		return varint.Append(dst, c.Gone.UID, c.Gone.Replica)
	case c.Lost != nil:
		return c.Lost.append(dst)
	case c.Recover != nil:
		return c.Recover.append(dst)
	case c.Bind != nil:
		return c.Bind.append(dst)
	case c.SetPlacement != nil:
		return c.SetPlacement.append(dst)
	default:
		dst = varint.Append(appendText(append(dst, numberRemove), string(c.Remove.Kind)), c.Remove.UID)
		if c.rules() >= 2 {
			dst = varint.Append(dst, c.Remove.Replica)
		}
		return dst
	}
}

// one panics unless exactly one command is set.
func (c Command) one() {
	n := 0
	for _, set := range []bool{
		c.EndRestore != nil,
		c.Mutation != nil, c.Observe != nil, c.Remove != nil, c.Found != nil, c.Register != nil, c.Place != nil,
		c.Reached != nil, c.Gone != nil, c.Lost != nil, c.Stuck != nil, c.Raise != nil, c.Recover != nil,
		c.Bind != nil, c.SetPlacement != nil, c.CopyNote != nil, c.Owners != nil,
	} {
		if set {
			n++
		}
	}
	if n != 1 {
		panic(fmt.Sprintf("bug: control: a command that is %d commands", n))
	}
}

func (m *Mutation) append(b []byte) []byte {
	has := byte(0)
	for i, set := range []bool{
		m.Queue != nil, m.Connector != nil, m.Expected != nil, m.Drain != nil, m.Node != nil, len(m.Want) > 0,
		m.Client != nil, m.hasPolicy(),
	} {
		if set {
			has |= 1 << i
		}
	}
	b = append(b, has)
	b = appendText(appendText(appendText(b, string(m.Verb)), string(m.Kind)), m.Name)
	b = binary.AppendVarint(b, m.At)
	if m.Queue != nil {
		b = appendQueueSpec(b, m.Queue)
	}
	if m.Connector != nil {
		b = appendConnectorSpec(b, m.Connector)
	}
	if m.Expected != nil {
		b = binary.AppendUvarint(b, *m.Expected)
	}
	if m.Drain != nil {
		b = binary.AppendVarint(b, int64(*m.Drain))
	}
	if m.Node != nil {
		b = appendNodeSpec(b, m.Node)
	}
	if len(m.Want) > 0 {
		b = appendSpots(b, m.Want)
	}
	if m.Client != nil {
		b = m.Client.append(b)
	}
	if m.hasPolicy() {
		b = m.Queue.Delivery.append(b)
	}
	return b
}

// Decode reads a command that Append wrote. It accepts only the canonical encoding, so the result encodes to the same
// bytes. It does not retain b.
func Decode(b []byte) (Command, error) {
	if len(b) == 0 {
		return Command{}, errors.New("control: command: cut short")
	}
	if b[0] == raiseCommandVersion {
		return decodeRaise(b[1:])
	}
	if b[0] == 0 || b[0] > commandVersion {
		return Command{}, fmt.Errorf("control: command of version %d, this build reads 1 to %d", b[0], raiseCommandVersion)
	}
	d := newDecoder(b[1:])
	var c Command
	if b[0] < commandVersion {
		c.Rules = int(b[0])
	}
	n := d.Byte()
	if c.Rules == 1 && n > numberRemove || !d.command(&c, n) {
		if d.Err == nil {
			return Command{}, fmt.Errorf("control: command of unknown number %d", n)
		}
	}
	if err := decodeExtensions(&d, c.extensions); err != nil {
		return Command{}, fmt.Errorf("control: command: %w", err)
	}
	return c, nil
}

// command decodes the command with number n, and reports whether that number is known.
func (d *decoder) command(c *Command, n byte) bool {
	switch n {
	case numberMutation:
		c.Mutation = d.mutation(c.rules())
	case numberTokenMutation:
		c.Mutation = d.tokenMutation(c.rules())
	case numberObserve:
		c.Observe = d.observe(c.rules())
	case numberRemove:
		c.Remove = &Remove{Kind: Kind(d.text()), UID: d.Uint()}
		if c.rules() >= 2 {
			c.Remove.Replica = d.Uint()
		}
	case numberEndRestore:
		c.EndRestore = d.endRestore()
	case numberCopyNote:
		c.CopyNote = d.note()
	case numberOwners:
		c.Owners = d.owners()
	case numberFound:
		c.Found = d.found()
	case numberRegister, numberRegisterNonce:
		c.Register = d.register(n)
	case numberPlace, numberPlaceFromScratch:
		c.Place = d.place()
		c.Place.Anew = n == numberPlaceFromScratch
	case numberReached:
		c.Reached = &Reached{Kind: Kind(d.text()), UID: d.Uint(), Epoch: d.Uint()}
	case numberStuck:
		c.Stuck = &Stuck{Kind: Kind(d.text()), UID: d.Uint(), Epoch: d.Uint()}
	case numberRecover:
		c.Recover = &Recover{UID: d.Uint(), Epoch: d.Uint(), Number: d.Uint(), Replica: d.Uint()}
	case numberBind:
		c.Bind = d.bind()
	case numberSetPlacement:
		c.SetPlacement = d.setPlacement()
	case numberGone:
		c.Gone = &Gone{Kind: Kind(d.text()), UID: d.Uint(), Replica: d.Uint()}
	case numberLost:
		c.Lost = &Lost{UID: d.Uint(), Replica: d.Uint(), Reason: d.text()}
	case numberDamaged:
		c.Lost = &Lost{Kind: Kind(d.text()), UID: d.Uint(), Replica: d.Uint(), Reason: d.text()}
		if c.Lost.Kind == "" {
			d.Fail("a lost replica without a kind")
		}
	default:
		return false
	}
	return true
}

func (d *decoder) mutation(rules int) *Mutation {
	has := d.Byte()
	if has&^hasAll != 0 || rules == 1 && has&^hasAll1 != 0 {
		d.Fail("a mutation with fields that this build does not know")
	}
	m := &Mutation{Verb: Verb(d.text()), Kind: Kind(d.text()), Name: d.text(), At: d.Int()}
	if has&hasQueue != 0 {
		s := d.queueSpec()
		m.Queue = &s
	}
	if has&hasConnector != 0 {
		s := d.connectorSpec()
		m.Connector = &s
	}
	if has&hasExpected != 0 {
		v := d.Uint()
		m.Expected = &v
	}
	if has&hasDrain != 0 {
		v := Duration(d.Int())
		m.Drain = &v
	}
	if has&hasNode != 0 {
		s := d.nodeSpec()
		m.Node = &s
	}
	if has&hasWant != 0 {
		if m.Want = d.spots(); len(m.Want) == 0 {
			d.Fail("a placement has no nodes")
		}
	}
	if has&hasClient != 0 {
		m.Client = new(d.clientSpec())
	}
	if has&hasPolicy != 0 && m.Queue == nil {
		d.Fail("a delivery policy without a queue's spec")
	} else if has&hasPolicy != 0 {
		m.Queue.Delivery = d.policy()
	}
	return m
}
