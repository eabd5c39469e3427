package control

import (
	"encoding/binary"
	"slices"

	"weida/broker/control/extension"
	"weida/broker/control/feature"
	"weida/broker/control/policyfield"
)

// This file has one row for each field of a spec that the fixed layouts lack. The row gives the field its encoding in
// commands and snapshots, its part in the comparison of two specs, and its cluster version. A plain field of a queue's
// policy is a row of policyfield.All instead. Tags are shared with extension.go.

var queueFields = specFields[QueueSpec]{
	numbersField(9, "", &policyNumbers, func(s *QueueSpec) *QueueSpec { return s }),
	{
		tag:    10,
		needs:  needsIf("spec.compression", MaintenanceVersion, func(s *QueueSpec) bool { return s.Compression.isCodec() }),
		append: func(b []byte, s *QueueSpec) []byte { return appendText(b, string(s.Compression)) },
		read:   func(d *decoder, s *QueueSpec) { s.Compression = Compression(d.text()) },
	},
	numbersField(16, "spec.deduplication", &deduplicationNumbers,
		func(s *QueueSpec) *Deduplication { return &s.Deduplication }),
	valueField(28, "spec.lifetime", MaintenanceVersion, appendLifetime, (*decoder).lifetime,
		func(s *QueueSpec) *Lifetime { return &s.Lifetime }),
	{
		tag: 29, snapshotTag: 7,
		needs: needsIf(fieldDeadLetterExchange, MaintenanceVersion,
			func(s *QueueSpec) bool { return s.Delivery != s.Delivery.withoutExchange() }),
		append: func(b []byte, s *QueueSpec) []byte { return s.Delivery.appendExchange(b) },
		read:   func(d *decoder, s *QueueSpec) { d.deadLetterExchange(&s.Delivery) },
	},
	flagField(31, "spec.omitDeliveryCount", feature.OmitDeliveryCount,
		func(s *QueueSpec) *bool { return &s.OmitDeliveryCount }),
	valueField(32, fieldVirtualHost, feature.RoutedDeadLetters, appendText, (*decoder).text,
		func(s *QueueSpec) *string { return &s.VirtualHost }),
	valueField(33, fieldIgnoredArguments, feature.IgnoredArguments, appendText, (*decoder).text,
		func(s *QueueSpec) *string { return &s.IgnoredArguments }),
	flagField(44, "spec.deleteOnCancel", feature.DeleteOnCancel, func(s *QueueSpec) *bool { return &s.DeleteOnCancel }),
	valueField(56, fieldAcceptedArguments, feature.AcceptedArguments, appendText, (*decoder).text,
		func(s *QueueSpec) *string { return &s.AcceptedArguments }),
	valueField(57, fieldPriorityLevels, feature.PriorityLevels, binary.AppendUvarint, (*decoder).Uint,
		func(s *QueueSpec) *uint64 { return &s.PriorityLevels }),
	flagField(63, "spec.restoring", feature.HistoryOrigins, func(s *QueueSpec) *bool { return &s.Restoring }),
	valueField(130, fieldDeclaredArguments, feature.DeclaredArguments, appendText, (*decoder).text,
		func(s *QueueSpec) *string { return &s.DeclaredArguments }),
	valueField(131, fieldPolicies, feature.Definitions, appendText, (*decoder).text,
		func(s *QueueSpec) *string { return &s.Policies }),
	flagField(170, fieldDelays, feature.DelayQueues, func(s *QueueSpec) *bool { return &s.Delays }),
	flagField(172, fieldIsPool, feature.Pools, func(s *QueueSpec) *bool { return &s.IsPool }),
	valueField(173, fieldPool, feature.Pools, appendText, (*decoder).text, func(s *QueueSpec) *string { return &s.Pool }),
}

var connectorFields = specFields[ConnectorSpec]{{
	tag:    27,
	needs:  needsIf("spec.exchange", MaintenanceVersion, (*ConnectorSpec).namesExchange),
	append: func(b []byte, s *ConnectorSpec) []byte { return appendText(appendText(b, s.Exchange), s.RoutingKey) },
	read:   func(d *decoder, s *ConnectorSpec) { s.Exchange, s.RoutingKey = d.text(), d.text() },
}}

var clientFields = slices.Concat(clientRoleFields, anyRoleFields)

// anyRoleFields are the fields that a client of any role can have.
var anyRoleFields = specFields[ClientSpec]{
	passwordsField, tokenEndsField, clientLimitsField, replacedPasswordsField, clientDefinitionField, seesStatusField,
}

// clientRoleFields are the fields that only the role client can have.
var clientRoleFields = specFields[ClientSpec]{{
	tag:    25,
	needs:  needsIf("spec.exchanges", MaintenanceVersion, func(s *ClientSpec) bool { return !s.Exchanges.empty() }),
	append: func(b []byte, s *ClientSpec) []byte { return s.Exchanges.append(b) },
	read:   func(d *decoder, s *ClientSpec) { s.Exchanges = ExchangePermissions{d.texts(), d.texts(), d.texts()} },
}}

var policyNumbers = func() (list extension.Numbers[QueueSpec]) {
	for _, f := range policyfield.All {
		list = append(list, extension.NumberAt[QueueSpec](extension.Tag(f.SpecTag), f.Path, f.Version))
	}
	return list
}()

var deduplicationNumbers = extension.Numbers[Deduplication]{
	extension.NumberAt[Deduplication](1, "keys", MaintenanceVersion),
	extension.NumberAt[Deduplication](2, "window", MaintenanceVersion),
}
