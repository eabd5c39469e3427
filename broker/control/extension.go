package control

import (
	"cmp"
	"fmt"
	"slices"

	"weida/broker/control/extension"
	"weida/internal/varint"
)

// From MaintenanceVersion on, a command and a snapshot may end with an extension block. A new field of a spec is a row
// in fields.go. Any other is a row here, and its proposer must check the cluster version.

// extensionField is one tag of the block of one command or state.
type extensionField struct {
	tag  extension.Tag
	name string
	list bool // the tag may repeat
	// write passes the value to add, or each element of a list. It adds nothing for the default.
	write func(add func(value []byte))
	// read decodes one value that write has added. It must fail d for any other.
	read func(d *decoder)
}

const once, repeated = false, true

func (c *Command) extensions() []extensionField {
	switch m := c.Mutation; {
	case m != nil:
		return slices.Concat([]extensionField{
			{8, "the sender of a mutation", once, m.writeBy, m.readBy},
			{24, "the spec of an exchange", once, m.writeExchange, func(d *decoder) { m.Exchange = new(d.exchangeSpec()) }},
			{58, "the consent to cut history", once, m.writeCutHistory, m.readCutHistory},
			{60, "the spec of defaults", once, m.writeQueueDefaults, m.readQueueDefaults},
			{61, "the request for defaults", once, m.writeTakeDefaults, m.readTakeDefaults},
			{71, "the defaults for streams", once, m.QueueDefaults.writeStreamValues, m.readStreamDefaults},
			{100, "the spec of a quota", once, m.writeQuota, m.readQuota},
			{105, "the spec of an issuer", once, m.writeIssuer, m.readIssuer},
			{140, "the spec of a definition", once, m.writeDefinition, m.readDefinition},
			{174, "the spec of a pool", once, m.writePool, m.readPool},
			{175, "the pools of defaults", once, m.QueueDefaults.writePools, m.readDefaultPools},
			{190, "a revocation", repeated, m.writeRevoked, m.readRevoked},
			{200, "the wanted replicas", once, m.writeWantedReplicas, func(d *decoder) {
				m.WantedReplicas = d.wantedReplicas()
			}},
			ignoreQuotasField(101, &m.IgnoreQuotas),
			absentNodesField(125, &m.AbsentNodes),
		}, queueFields.inCommand(m.Queue), connectorFields.inCommand(m.Connector), clientFields.inCommand(m.Client))
	case c.Bind != nil:
		return []extensionField{
			{34, "the headers of bindings", once, c.Bind.writeFilters, c.Bind.readFilters},
			{46, "the types of bindings", once, c.Bind.writeTypes, c.Bind.readTypes},
			ignoreQuotasField(101, &c.Bind.IgnoreQuotas),
			absentNodesField(125, &c.Bind.AbsentNodes),
		}
	case c.Found != nil:
		return []extensionField{{90, "the id of a restored cluster", once, c.Found.writeID, c.Found.readID}}
	case c.Register != nil:
		r := c.Register
		return []extensionField{{35, "the zone", once, r.writeZone, func(d *decoder) { r.Zone = new(d.text()) }}}
	case c.Place != nil:
		return []extensionField{{36, "the reason of a move", once, c.Place.writeReason, c.Place.readReason}}
	}
	return nil
}

func (s *State) extensions() []extensionField {
	return append(s.otherExtensions(), s.queueExtensions()...)
}

// queueExtensions are the fields of the queues' specs. To write them, the state needs only its list of queues.
func (s *State) queueExtensions() []extensionField {
	return queueFields.inSnapshot(s.queueSpecs, func(d *decoder) *QueueSpec {
		if q := s.findUID(KindQueue, d.Uint()).queue; q != nil {
			return &q.Spec
		}
		return nil
	})
}

func (s *State) otherExtensions() []extensionField {
	e, p := &s.exchanges, &s.placements
	return slices.Concat([]extensionField{
		{8, "the client that set a resource", repeated, s.writeSetters, s.readSetter},
		{24, "an exchange", repeated, e.write, s.readExchange},
		{26, "a binding", repeated, e.writeBindings, func(d *decoder) { e.readBinding(d, s.findUID, &s.clients) }},
		{30, "the other setters", repeated, s.writeOtherSetters, s.readOtherSetters},
		{34, "an alternate's setters", repeated, e.writeAlternateSetters, func(d *decoder) {
			e.readAlternateSetters(d, &s.clients)
		}},
		{90, "the end of the restore", once, s.writeRestoreEnded, s.readRestoreEnded},
		{35, "a zone", repeated, s.nodes.writeZones, s.nodes.readZone},
		{36, "the placement policy", once, p.writePolicy, p.readPolicy},
		{37, "a chosen leader", repeated, p.writeChosenLeaders, func(d *decoder) { p.readChosenLeader(d, s.findUID) }},
		{40, "the upgrade from version 7", once, s.writeFromVersion7, s.readFromVersion7},
		{45, "the upgrade to version 9", once, s.writeUpgradedTo9, s.readUpgradedTo9},
		{60, "defaults for queues", repeated, s.writeQueueDefaults, s.readQueueDefaults},
		{61, "the defaults that a queue has taken", repeated, s.writeTakenDefaults, s.readTakenDefaults},
		{71, "defaults for streams", repeated, s.writeStreamDefaults, s.readStreamDefaults},
		{100, "a quota", repeated, s.writeQuotas, s.readQuota},
		{105, "an issuer", repeated, s.writeIssuers, s.readIssuer},
		{190, "a revocation", repeated, s.writeRevoked, s.readRevoked},
		{120, "a note of kept copies", repeated, s.writeNotes, s.readNote},
		{140, "a definition", repeated, s.writeDefinitions, s.readDefinition},
		{145, "the upgrade to version 11", once, s.writeVersion11At, s.readVersion11At},
		{146, "the upgrade to delay queues", once, s.writeDelayQueuesAt, s.readDelayQueuesAt},
		{171, "an ownerless queue", repeated, s.writeOwnerless, s.readOwnerless},
		{175, "the pools of defaults", repeated, s.writeDefaultPools, s.readDefaultPools},
		{176, "the lost entries", once, s.lostEntries.write, s.lostEntries.read},
	},
		connectorFields.inSnapshot(s.connectors.specs, func(d *decoder) *ConnectorSpec {
			if c := s.findUID(KindConnector, d.Uint()).connector; c != nil {
				return &c.Spec
			}
			return nil
		}),
		clientRoleFields.inSnapshot(s.clients.specs, s.clients.readSpecKey),
		anyRoleFields.inSnapshot(s.clients.specs, s.clients.readAnySpecKey))
}

// recorded returns a field that writes the values which this one has now.
func (field extensionField) recorded() extensionField {
	var values []byte
	field.write(func(value []byte) { values = append(varint.Append(values, uint64(len(value))), value...) })
	field.write = func(add func([]byte)) {
		for d := newDecoder(values); len(d.Rest) > 0; {
			add(d.Take(d.Uint()))
		}
	}
	return field
}

// appendExtensions appends the block, unless every field has its default.
func appendExtensions(dst []byte, fields []extensionField) []byte {
	slices.SortFunc(fields, func(a, b extensionField) int { return cmp.Compare(a.tag, b.tag) })
	w := extension.NewWriter(dst)
	for _, field := range fields {
		field.write(func(value []byte) { w.Bytes(field.tag, value) })
	}
	return w.Finish()
}

// decodeExtensions reads the rest of d as a block, and returns the first error of d.
func decodeExtensions(d *decoder, table func() []extensionField) error {
	if d.Err != nil || len(d.Rest) == 0 {
		return d.Err
	}
	fields := table()
	return extension.Decode(d.Rest, func(f extension.Field) error {
		i := slices.IndexFunc(fields, func(field extensionField) bool { return field.tag == f.Tag })
		if i < 0 {
			return f.Unknown()
		}
		value := newDecoder(f.Value)
		if f.Repeated && !fields[i].list {
			value.Fail("the field is repeated")
		}
		fields[i].read(&value)
		if err := value.End(); err != nil {
			return fmt.Errorf("%s (field %d): %w", fields[i].name, f.Tag, err)
		}
		return nil
	})
}
