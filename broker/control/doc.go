// Package control owns the registry of queues, exchanges, connectors and nodes, decides where they are placed, and
// reconciles each node with those decisions.
//
// What the cluster stores about its resources belongs in this folder: the fields of a spec, their checks, and where
// replicas go. The subfolders are kinds (the table of resources), policyfield (the plain fields of a queue's policy),
// placement (the plan of moves), feature (cluster versions), extension, password and clusterid.
//
// # Parts
//
// State is the deterministic state machine of the control group's log. It records which resources exist, their specs,
// their placement and their status. Every mutation is one log entry, whose index becomes the resource's version.
//
// A NodeReconciler compares the State with what runs on its node, removes the difference through a NodeRuntime, and
// proposes the resulting status. A LeaderReconciler runs on the control leader. It asks the planner, which holds the
// placement policy, and proposes placements. A Reconciler combines the two.
//
// # Guarantees
//
//   - A committed mutation records what is wanted. It does not mean that the work is done. The observed generation
//     rises only after the work is done.
//   - Uids, generations, versions, node numbers and replica ids only rise and are never reused.
//   - A mutation with a stale expected version is refused. Applying the same spec again changes nothing.
//   - Each placement decision is a log entry that names the epoch it was based on, so one of two concurrent decisions
//     is refused. Each Step is an entry too, so a change resumes after a crash. No step ends with two voters.
//   - A group's leader carries out a step from its own copy of the registry, and only if the group's configuration
//     does not show that copy to be stale.
//   - A node opens its replicas from its own copy of the registry, even without a quorum of the control group.
//   - A deletion survives crashes. Admission stops; consumers drain the queue until it is empty or the deadline has
//     passed; their streams end and unsettled messages are requeued; Status.Destroying is committed; the replicas are
//     destroyed; the record is removed. A queue with Destroying is never opened again.
//   - A replica is destroyed only after a committed entry has given it up by its id. It stays on the Retired list
//     until its node has destroyed it. A replica that was created and is missing is reported, and never recreated.
//   - A reconciler can be interrupted or discarded at any time, because all durable state is in the registry or on
//     disk. An error of one resource delays no other, and the cost of a step depends only on what changed.
//   - A lasting error is written once, and a command that changed nothing is not repeated on the same registry.
//   - A binding ends in the entry that deletes the record of either end. It routes only while one of its creators has
//     the permissions to make it.
//   - A watch gets every change after its version once and in order, or is told to list again.
//
// # Use
//
// One goroutine at a time may use a State and its reconcilers. Nothing here blocks, starts a goroutine or reads a
// clock: time arrives with commands and steps. Returned values belong to the caller.
//
// Begin with [State.Apply], [Step] and [Reconciler], which says when to call what.
//
// A refused command changes nothing and returns a Reason. If a command or snapshot cannot be decoded, the caller must
// stop, because this build does not understand the log. docs/internals/design.md explains how placements change, and
// why a command carries its rules.
package control
