package raftstore

// Earlier names of exported identifiers.
const (
	// Deprecated: Use DiskNoSpace.
	DiskNoRoom = DiskNoSpace
	// Deprecated: Use DiskDegraded.
	DiskAils = DiskDegraded
	// Deprecated: Use DiskRecovered.
	DiskWell = DiskRecovered
	// Deprecated: Use DamageRepaired.
	DamageMended = DamageRepaired
	// Deprecated: Use RepairGraceTicks.
	MendGraceTicks = RepairGraceTicks
	// Deprecated: Use RepairFailTicks.
	MendFailTicks = RepairFailTicks
)
