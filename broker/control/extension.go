package control

import (
	"fmt"

	"weida/broker/internal/extension"
)

// From MaintenanceVersion on, a command and a snapshot may end with an extension block. A new field is a new row in
// one of the two tables below. Its proposer must check the cluster version; see Mutation.CheckVersion.

// extensionField describes one tag of the block that follows a T.
type extensionField[T Command | State] struct {
	tag  extension.Tag
	name string
	// write passes the value to add, or each element of a list. It adds nothing for the default.
	write func(from *T, add func(value []byte))
	// read decodes one value that write has added. It must fail d for any other.
	read func(into *T, d *decoder)
	list bool // the tag may repeat
}

// The fields, in the order of their tags.
var (
	commandFields = []extensionField[Command]{
		{tag: 8, name: "the sender of a mutation", write: writeMutationBy, read: readMutationBy},
		{tag: 9, name: "the delivery policy", write: writeMutationPolicy, read: readMutationPolicy},
		{tag: 10, name: "the compression", write: writeMutationCompression, read: readMutationCompression},
		{tag: 16, name: "the deduplication", write: writeMutationDeduplication, read: readMutationDeduplication},
		{tag: 24, name: "the spec of an exchange", write: writeMutationExchange, read: readMutationExchange},
		{
			tag: 25, name: "permissions on exchanges",
			write: writeMutationExchangePermissions, read: readMutationExchangePermissions,
		},
		{tag: 27, name: "a source's exchange", write: writeMutationConnectorExchange, read: readMutationConnectorExchange},
		{tag: 28, name: "the lifetime", write: writeMutationLifetime, read: readMutationLifetime},
		{
			tag: 29, name: "the dead-letter exchange",
			write: writeMutationDeadLetterExchange, read: readMutationDeadLetterExchange,
		},
		{tag: 31, name: "the omitted delivery count", write: writeMutationOmitCount, read: readMutationOmitCount},
		{tag: 32, name: "the virtual host", write: writeMutationVirtualHost, read: readMutationVirtualHost},
		{tag: 33, name: "the ignored arguments", write: writeMutationIgnored, read: readMutationIgnored},
		{tag: 34, name: "the headers of bindings", write: writeBindFilters, read: readBindFilters},
		{tag: 35, name: "the zone", write: writeRegisterZone, read: readRegisterZone},
		{tag: 36, name: "the reason of a move", write: writePlaceReason, read: readPlaceReason},
	}
	snapshotFields = []extensionField[State]{
		{tag: 7, name: "a dead-letter exchange", write: writeDeadLetterExchanges, read: readDeadLetterExchange, list: true},
		{tag: 8, name: "the client that set a resource", write: writeSetters, read: readSetter, list: true},
		{tag: 9, name: "a delivery policy", write: writeQueuePolicies, read: readQueuePolicy, list: true},
		{tag: 10, name: "a compression", write: writeQueueCompressions, read: readQueueCompression, list: true},
		{tag: 16, name: "a deduplication", write: writeQueueDeduplications, read: readQueueDeduplication, list: true},
		{tag: 24, name: "an exchange", write: writeExchanges, read: readExchange, list: true},
		{tag: 25, name: "exchange permissions", write: writeExchangePermissions, read: readExchangePermissions, list: true},
		{tag: 26, name: "a binding", write: writeBindings, read: readBinding, list: true},
		{tag: 27, name: "a source's exchange", write: writeConnectorExchanges, read: readConnectorExchange, list: true},
		{tag: 28, name: "a lifetime", write: writeLifetimes, read: readLifetime, list: true},
		{tag: 30, name: "the other setters", write: writeOtherSetters, read: readOtherSetters, list: true},
		{tag: 31, name: "an omitted delivery count", write: writeOmitCounts, read: readOmitCount, list: true},
		{tag: 32, name: "a virtual host", write: writeVirtualHosts, read: readVirtualHost, list: true},
		{tag: 33, name: "ignored arguments", write: writeIgnored, read: readIgnored, list: true},
		{tag: 34, name: "an alternate's setters", write: writeAlternateSetters, read: readAlternateSetters, list: true},
		{tag: 35, name: "a zone", write: writeZones, read: readZone, list: true},
		{tag: 36, name: "the placement policy", write: writePlacementPolicy, read: readPlacementPolicy},
		{tag: 37, name: "a chosen leader", write: writeChosenLeaders, read: readChosenLeader, list: true},
		{tag: 40, name: "the upgrade from version 7", write: writeFromVersion7, read: readFromVersion7},
	}
)

// appendExtensions appends the block, unless every field has its default.
func appendExtensions[T Command | State](dst []byte, fields []extensionField[T], from *T) []byte {
	w := extension.NewWriter(dst)
	for _, field := range fields {
		field.write(from, func(value []byte) { w.Bytes(field.tag, value) })
	}
	return w.Finish()
}

// decodeExtensions reads the rest of d as a block, and returns the first error of d.
func decodeExtensions[T Command | State](d *decoder, fields []extensionField[T], into *T) error {
	if d.Err != nil {
		return d.Err
	}
	return extension.Decode(d.Rest, func(f extension.Field) error {
		for _, field := range fields {
			if field.tag != f.Tag {
				continue
			}
			value := newDecoder(f.Value)
			if f.Repeated && !field.list {
				value.Fail("the field is repeated")
			}
			field.read(into, &value)
			if err := value.End(); err != nil {
				return fmt.Errorf("%s: %w", field.name, err)
			}
			return nil
		}
		return f.Unknown()
	})
}
