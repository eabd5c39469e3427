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
// A State starts empty or from Restore, and applies the log's entries in order. After replaying the log, call
// Reconciler.Load. From then on call Reconciler.Applied after every entry.
//
// # Errors
//
// A refused command changes nothing and returns a Reason. If a command or snapshot cannot be decoded, the caller must
// stop, because this build does not understand the log. A runtime error becomes a condition and is retried with a
// bounded backoff. Three cases are reported and left to an operator: an owner whose disk is gone, a group without a
// majority of its disks, and a group that lost its only incoming voter during the joint configuration. The operator
// resolves them with Recover or a Refounding.
//
// # Compatibility
//
// Commands and snapshots carry a version. Older commands are validated by the rules of their version, so that a replay
// cannot accept what was once refused. docs/internals/design.md explains how placements are decided and changed.
//
// # The control log is an ordinary group
//
// The registry is the state machine of group 1. The same code creates, recovers and inspects it as for a queue. Its
// first entry is empty, so that no resource gets the id 1.
//
// A resource's id and version are indexes of control log entries. A node therefore proposes one change at a time, and
// the next after that one is flushed. The reconciler acts only when everything applied is flushed, so it never changes
// a disk for a decision that could be lost. It leaves a resource alone while a proposal for it is pending.
//
// The registry records an owner's node and disk. It also records status.destroying before a deletion touches any data.
// Otherwise a node that crashed during the deletion would open the remains or report them as damage.
//
// The control leader announces each commit at once, because followers create replicas and answer operators from what
// they have applied. A queue's leader announces a commit with its next append or heartbeat.
//
// A queue's delivery policy is encoded apart from the rest of its spec: after a flag in a command, and in its own
// section of a snapshot. A spec without one therefore has the bytes that older builds read. The state machine itself
// refuses a dead-letter queue with fewer replicas, so two concurrent changes cannot create one. Bindings change too
// often for such a rule, so the mover checks each target before each move.
//
// # Policies
//
// The function that gives the effective spec has these rules:
//
//   - It cannot fail. A queue leaves out a key that it cannot take, such as a dropping length beside message groups.
//   - QueueDefaults are copied at a queue's creation, so their edit touches no backlog. A policy replaces such a value,
//     where it would only lower an argument.
//   - A name's host is that of its declare. No permission changes it later. A client that may declare only below x/
//     must not reach the dead-letter exchange of a policy of /, so its queues are marked as exempt when it creates
//     them. A declare within a host that is created or has policies belongs to that host, through whichever host it
//     comes.
//   - A policy's time to live spares the messages that are present. The queue's log records each change of it.
//   - An effective spec can be written back. Its field policies has the policies' names and keys, and the declared
//     values of those keys. The registry takes the declare from that, so exports, backups and editors need no rule of
//     their own. If a new queue names a policy that its host lacks, and no other matches, the registry stores one for
//     exactly that name. A restore of one queue thus keeps its dead-letter route.
//
// Release 0.7.0 stored effective specs, and its import stored no policy. The entry that raises the cluster to version
// 12 converts both. An import has recorded no pattern, so a converted policy lists the names of its queues and the
// prefixes of its QueueDefaults, which it replaces. The conversion computes each lasting queue again. One that would
// get other values keeps its spec as its declare, and the patterns leave it out. Converted policies do not overlap and
// have a high priority, so the real ones can replace them one at a time. One that needs several patterns has several
// parts, which end together.
//
// An export or a backup of 0.7.0 has the same forms. apply and restore put them into a registry of their own, raise its
// version, and send the result. An export does not say which values came from defaults, so a value that equals its
// default counts as taken, unless the cluster's queue states it. The raise also ends the prefixes of imported users at
// the default virtual host. An export may show no sign of the import, so the registry repeats that for each later spec
// of such a user.
//
// Below version 12, a node proposes the result of the same function as the queue's spec, in the form that 0.7.0 reads.
// Imported values stay as they are, and an import with policies is refused.
//
// # The registry remembers what was revoked
//
// The state machine records each key, token and password hash that a client loses, and the name of each deleted client
// and issuer. It keeps the latest 20,000, about 2 MB, and at most 1,000 of one name, so that one client's rotations
// push out no other's. A spec with one of them is a harm, and a restore leaves it out. The hash of a password has a
// salt, so the command line compares a manifest's password with the client's revoked hashes. An import needs no cluster
// and prints only hashes, so it takes their salt from the file and the user's name. A password that somebody types
// keeps a random salt, which rules out tables for common names. The node cannot compare the two, so a new imported hash
// is a harm if the client has lost a password of another origin.
//
// A backup has the record, and a restore adds it to the cluster's. A cluster that replaces a lost one cannot know what
// was revoked after its backup. The chart therefore also keeps the logins of its manifests in a Secret.
//
// # Moves are planned in one place
//
// A queue's own task keeps every usable replica where it is, and only fills the places that its spec leaves empty. One
// task on the control leader begins all repairs, drains and rebalances, from a plan that counts its own moves. The
// registry holds only the moves that have begun, with a reason on the replica that leaves. Sizes, free space and the
// time for which a node has been unreachable are in the leader's memory, so they add no entries.
//
// A voter that leaves ranks behind its learner. A move therefore goes on under a new leader, and is rolled back when
// its learner's node fails. Once the step is switching, the learner may be a voter already. It is then given up only
// after a minute or the repair time, and only if the others are a majority before and after the change.
//
// # Changes of a placement
//
// The node that serves a group reads the step from its own copy of the registry. That copy can be stale, so three rules
// keep it from restoring old members:
//
//   - Each replica gets a new id: eight times the index of the placing entry, plus its position in that entry. A node
//     leaves a group alone if it has a member that is newer than the node's copy.
//   - Voters change only in switching, and only if all new voters are members already.
//   - To cancel a switch whose learner is lost, that learner is removed first. No node can then complete the switch.
//
// The control group's leader has no stale copy, so it cancels a switch of that group with Stuck alone, and the learner
// keeps its replica. If another leader has completed the switch meanwhile, the step is repeated.
//
// A removed replica stays listed until its node reports that it has destroyed the files. A node that was down during a
// deletion finds it there, so the queue's name can be reused at once.
//
// A node that is being removed stays a learner of the control group until its replicas have left and, if it can be
// reached, are destroyed. It learns of those steps only from the control log. Once it has no replicas, it sends the
// clients for which it forwards to other nodes. It stays a member for another second, in which their receives can
// withdraw their leases.
//
// An AMQP client cannot take its open deliveries to another node. So the control leader first asks a reachable node to
// close its AMQP listener, and waits up to 45 s for the answer. Until then the node stays a learner, and keeps its
// exclusive queues. A new control leader asks again.
package control
