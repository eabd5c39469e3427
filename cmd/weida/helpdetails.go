package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

// printDetails ends the help of a command with its details, if it has any.
func printDetails(cmd *cobra.Command) {
	if text := helpDetails[strings.TrimPrefix(cmd.CommandPath(), "weida ")]; text != "" {
		_, _ = fmt.Fprintf(cmd.OutOrStdout(), "\nDetails:%s\n", text)
	}
}

// helpDetails has the outputs and the rare cases of the commands. They follow the flags, which most readers want first.
var helpDetails = map[string]string{
	"dev": `
  The first start creates the queue demo. Later starts do not recreate it if you deleted it.

  Each node also gets an AMQP listener on a free loopback port, with declare: admin and the user guest.
  dev prints the URLs. It adds no listener to a node file that has amqp: {} or adminMessages: false.

  --apply removes no binding, and no queue or pool may have more replicas than there are nodes. With
  --user guest, your password replaces the password guest.

  With --amqp, further nodes take the next ports. Addresses, the memory budget and --redo stay in the
  node files for later starts. Only the AMQP listener can be on another interface than loopback. It then
  has no user guest, and speaks no TLS.

  If a node exits, the others keep running. All nodes stop cleanly when dev exits, for whatever reason.`,

	"init": `
  The command writes:

  - DIR/NAME/: node.yaml, the node's key pair node.key and node.crt, and issuer.pem
  - DIR/admin/: context.yaml, and the key pair admin.key and admin.crt, which every node trusts as
    admin; ca.pem, ca.key and issued.yaml of the authority

  HOST is a DNS name, an IPv4 address, or an IPv6 address in brackets. A node listens on all interfaces,
  unless HOST is a loopback address. Nodes on one host need ports that do not overlap. If PORT is above
  64535, the https port is PORT-1000. --amqp uses PORT-1772, with declare: admin. --redo turns on the
  redo file.`,

	"serve": `
  An orderly restart logs no warning, unless the node stays away for a minute. With logFormat: json,
  each line of both outputs is a JSON object.

  With NOTIFY_SOCKET, the node sends READY=1 once all its queues are open, and STOPPING=1 when it stops.`,

	"apply": `
  A queue that is refused because of the rules for dead-letter queues is sent again after the other
  resources, and its result comes last. One file can therefore change a queue and its dead-letter queue
  in either order. --dry-run and diff check each resource against the cluster as it is, but a queue
  may join a pool of the input.

  The result of an exchange with spec.bindings comes last too. If a binding is refused, a new exchange
  remains without any.

  A manifest may have setBy: CLIENT beside its spec, as export writes it. A new queue, exchange or
  connector then counts as set up by that client. One that has the spec already is left alone. Only an
  admin may name another client.

  Whatever the order of a file, a route begins only when its target is complete. The command sends:

  - policies, from the highest priority down, then pools, and then the other resources
  - each exchange's new bindings and alternate exchange, before those of the exchanges that lead to it
  - changes to the dead-letter exchange of existing queues
  - policies that destroy or weaken something, in an order that avoids it if possible
  - removals of bindings, unless an exchange has failed

  Of a resource that the input repeats, only the last spec is sent. An exchange also gets the bindings
  of its earlier manifests, if the last one has keepOtherBindings or no bindings.`,

	"apply-defaults": `
  A value goes if its defaults no longer have it. A queue from a manifest takes defaults too, until the
  next apply of that manifest. Replicas rise to the default unless a flag or an argument has stated
  them.`,

	"get": `
  The form queue/NAME also works. get all lists everything that can be applied, which excludes nodes.
  --watch does not work with -o yaml.

  The columns:

  - READY, UNSETTLED, DELAYED, DEAD, HISTORY: Counts of messages. A dead one waits for its move to the
    dead-letter queue. The last three appear only if a queue has such messages.
  - POOL: the pool of a queue; it appears only if a queue has one. ON DISK is then that of the pool.
  - MESSAGES: all that the queues of a pool hold
  - BINDINGS: the bindings that lead from an exchange
  - EVIDENCE, LOSS: as in a connector's spec; FOUND EVIDENCE, FOUND LOSS and BASIS are from its activity
  - REPLICAS, LEADS: the replicas of queues that a node holds, and the groups that it leads
  - BUILD: a node's release

  A dash means that the value is unknown because the queue's leader or the connector's node did not
  answer. The condition Service means that no reachable node serves the queue, whatever its PHASE. In
  JSON and YAML, an exchange has its bindings in spec.bindings, as in a manifest.

  A node's STATE is joining, member, draining or removed. CONTROL is its role in the control group:
  voter or learner.

  --watch prints the existing resources as listed. It then prints each change as added, modified or
  deleted, with its version. After a lost connection it resumes after the last change printed. If that
  history was compacted, it says so and lists everything again. With -o json, each line is
  {"type","resourceVersion","object"}. Changes carry no message counts, because the registry does not
  store them. A bind or an unbind shows as a modified exchange, without the list of bindings.

  In get readers QUEUE [NAME…], LAG counts the messages from the stored OFFSET on, and MISSED those of
  them that are cut. BEHIND is the age of the first, with ! if it is cut or about to be. HOLDER needs
  admin on the queue. The table also has the connected readers without a name. For the named ones, -o
  json prints the objects of the HTTP API.

  get subscriptions and get producers also take ids, and show the items of the admin API. The ids of
  temporary subscriptions and of HTTP consumers begin with ~. A subscription is standby behind a single
  active consumer, and leased for the messages that a client has received over HTTP.`,

	"delete": `
  A queue's readers lose their positions, and the drain waits for no reader. weida delete reader QUEUE
  NAME… deletes only stored positions. It needs consume, and gives status 3 for a name that is unknown
  or has a connected reader.

  Deleting subscriptions or producer ids needs admin on the queue. An unknown id gives status 3, and the
  other ids are still deleted. -o json prints {"queue","subscription","result"} or
  {"queue","producer","result"} for each.

  The messages of a deleted or retired producer id stay in the queue. A producer that reconnects gets
  E1008, and a new one that repeats an old sequence number gets E1007. The queue remembers at least the
  last 500,000 deleted ids for that. Such an id belongs to no client until it stores a message again.
  The ids weida-mover/UID, which move dead letters, cannot be deleted. Nor can those of a source
  connector, which record what it has stored; they are removed with the connector.`,

	"export": `
  --tokens needs the role admin.

  Each exchange has keepOtherBindings, so an apply removes no binding. An exchange with more than 5,000
  bindings is repeated, with a part of them each time.

  The export leaves out queues that are being deleted, the placement of a queue or a pool, the replicas
  and durability of a queue in a pool, and a connector's node, position, files and credentials.
  A connector starts when it is applied. Without --tokens, an apply
  keeps the tokens that a client has there. What a client has set up keeps that client's name, in
  createdBy or setBy.

  A viewer's export has no connectors. That of the role client has only what the key may see. Other
  clients' bindings in it pass to whoever applies them, and are left out if they have stopped.`,

	"import rabbitmq": `
  Without --vhost, the virtual host is the one that the file names, or else /.`,

	"bind": `
  Write queue/NAME for a queue whose name begins with exchange/ or queue/.

  bind, unbind, route and pub --exchange also take EXCHANGE as exchange/NAME. An exchange whose name
  begins with exchange/ needs that form.

  The result is bound, or unchanged if the bindings exist. -o json prints
  {"source","queue","keys","result","count"}, with exchange in place of queue for such a target. count
  is how many changed.`,

	"unbind": `
  -o json is as for bind. The result is unbound, or unchanged if there is no such binding.`,

	"route": `
  If the command lists no queue, it says why on standard error, and the exit status is still 0. -o json
  prints {"exchange","key","queues","routable","tooManyTargets"}.`,

	"status": `
  The command asks every node. -o json prints the answer of GET /v1/cluster.

  IN SYNC counts the wanted voters that answer and are not catching up. BEHIND is the lag of the slowest
  voter. A dash, or -1 in JSON, means unknown, as for a silent member.

  A queue whose spec asks for more nodes than there are, or for a node that takes no replicas, gets a
  warning from create and apply. status names it, but it fails neither status nor a check. A queue that
  already has replicas keeps them, and is judged by them.`,

	"ui": `
  - At the start, no node answers, or the nodes refuse the key. The command ends with status 2 or 3.
  - The node in use stops, or is silent for 7 s. The console moves to another node. A read is repeated
    there. A change that was sent is reported as indeterminate, and is not repeated.
  - The browser cannot read the temporary directory, as in a Snap package. Open the printed address
    yourself. The command passes it in a private file, because other users can read a process's
    arguments.`,

	"check can-stop": `
  The check counts committed voters. It fails if a group is changing its members, or if its leader does
  not answer.

  Single-replica queues pass the check, even if they are unavailable already.`,

	"quorum describe": `
  control is the control group; write queue/control for a queue of that name. Write queue/pool/NAME for
  a queue whose name begins with pool/. -o json prints the answer of POST /v1/quorum/describe.

  An abandoned replica is Lost until it is replaced, and does not count as a lagging follower. If a
  group cannot be described, the others are still shown, and the exit status is 3.`,

	"quorum transfer-leader": `
  A queue's leadership stays on that node, and returns after an absence, until that node is drained or a
  rebalance begins. The cluster balances the nodes with the other queues. --wait ends with status 4 if
  the node does not lead after 10 s.`,

	"quorum recover": `
  With --config, the command reads every unsettled body. Run by root, it writes as the owner of the
  directory. A refusal of the plan has status 3. -o json prints the plan, or for queues a list of plans.`,

	"quorum acknowledge-loss": `
  --term takes only one queue or pool. The command needs admin on the queue, and a leader of the queue.
  Every queue is tried. -o json prints the answer of the admin API for each.`,

	"node add": `
  An existing folder is never overwritten. The node gets the https port if ca.key is beside your context
  file.

  The key is stored in DIR/.NAME.pending/ before the cluster is changed. A second run continues with
  that key, or reports unchanged.`,

	"node drain": `
  A new queue gets a replica on a drained node only if the other nodes are too few.`,

	"pub": `
  Without --want, the evidence follows the queue's durability, also if that changes during the run.
  --delay must be shorter than --ttl and the queue's ttl. The shorter of those two applies.

  A header's key is stored in lower case, and AMQP consumers get it as typed. Its value is everything
  after the first =, commas included.

  With --lines, a line has at most 64 KiB. Its line end, LF or CRLF, is not part of the message, and
  neither is a byte order mark at the start of the input. UTF-16 with a byte order mark is sent as
  UTF-8. All other bytes are sent unchanged; pub warns of the first line that is not UTF-8 text.`,

	"sub": `
  The wait for the reader does not count towards ackTimeout, so a reader that hangs keeps its messages
  until it ends.

  With an ackTimeout, sub also fetches one message at a time. A stated --credit is faster: it fills the
  pipe, and fetches ahead. A message that waits behind a body of over 64 KiB can then time out.

  A file in --out DIR appears whole or not at all, and is never overwritten. If DIR/OFFSET exists with
  the same body, the message is settled. If it holds anything else, sub ends with status 1 and the
  message stays in the queue. Offsets count per queue, so give each queue its own directory. A killed
  sub may leave a file .weida-*.tmp, which can be removed.

  With --settle none, delivery stops at the limit of open deliveries, and sub prints a notice.

  Messages that sub has printed and not settled are delivered again, with a higher attempt. Those that
  it has only fetched ahead use no attempt when it ends. That includes a closed pipe (exit status 141),
  SIGHUP (129), and a signal while nobody reads its output: sub then waits 5 s for the reader.

  After a change of leader, sub reconnects for up to 30 s, and prints no message twice. If no node
  answers, the status is 2, and the last body may be incomplete. If it has lost its deliveries
  meanwhile, it goes on, except with --settle none and no --subscription. The status is 3 if printed
  messages could no longer be settled, and 4 if the answers to settles were lost.`,

	"peek": `
  The command includes delayed and dead messages. In -o json, a message may have these further fields:

  - delaySeconds: the time until the message may be delivered
  - ttlSeconds: the time until its own ttl or the queue's ends
  - dead: why it waits for the dead-letter queue: rejected, max-attempts, expired or maxlen
  - bodyError: its body is damaged on the leader; the other messages follow, and the command then fails

  In a search, --count counts the messages that it finds.

  On a terminal, peek, sub and read show the control characters of a body as escapes, such as \x1b. A
  file or a pipe gets the body unchanged.`,

	"create": `
  A flag sets a field of the queue's or the exchange's spec. 0 selects the built-in value. An exchange
  may have the name of a queue. -f is repeatable.`,

	"read": `
  The command needs consume on the queue. --follow waits up to a day for an outage to end. -o json
  prints queue, offset, time, cursor, length, and the headers and body as sub does.

  A time may also be written as 2030-01-31, 2030-01-31 08:00, 2030-01-31T08:00+0100 or @1896076800. The
  command names the zone of a local time. A plain number is always an offset. --until and --before
  refuse one that is beyond the end and reads as a recent Unix time or date.

  With conditions, the command fetches all messages and prints those that meet them. --count and --last
  count those. A stored position passes the others too.

  With --reader, a pipe gets one message at a time, as from sub. Output to a pipe counts as read once
  the pipe has been empty and open for 0.1 s. After a pipe is closed, as by head, nothing more is stored
  and the status is 141: use --count instead. A second command with the same name waits until the first
  has ended.

  A gap can begin inside a large body. That body is then reported as incomplete, and has bodyError in
  JSON.`,

	"replay": `
  Without --skip-expired, expired messages are counted and replayed. A history keeps only the expiration
  of AMQP, and not the time to live of pub --ttl.

  A repeat is a message whose job would run more than once. The command counts these kinds on standard
  error:

  - Dead letters that have returned to the source, as from a retry queue. The history has the job once
    for each round.
  - Dead letters that a redrive or a move has returned to the source. In a queue with a history, they
    get the header weida-returned-to with its name. AMQP consumers do not see it.
  - Celery's retries: messages with a header retries above 0, and the header id of an earlier message in
    the range.
  - Messages that the source has not settled yet. The copy of a delayed one has no delay.
  - The first message of a job whose retry the source has not settled yet.

  A job's first message in the range is no retry, even if the job began before the range. A returned
  dead letter belongs to an earlier message with the same length, own headers and first 64 KiB, so jobs
  with equal content can be taken for each other. Any other message that is published or moved to the
  source again counts as a new job. The command does not see a job that waits in a retry queue, and
  warns of that.

  A dry run counts only the rest, if the admin API tells it. Other --skip flags than those of the first
  run are refused, and each run judges anew what is settled or expired. Another spelling of the range
  starts a new replay, and a new target of the same name gets the whole range; both give a warning.

  An unfinished replay is a named reader replay-… of the source, which stays at the range's start, and a
  producer id of the target. weida delete reader gives it up, and a backup leaves it out. Gaps are
  reported as by read.

  A replay into its own history is refused if its copies could cut messages that it has not read, even
  with --allow-drops. The error names the first offset that is safe.

  -o json prints {"queue","to","from","end","replayed","missed","dryRun"}, and repeats and expired if
  there are any. The numbers are those of the last run.`,

	"purge": `
  The command needs admin on the queue. A --before other than an offset or a cursor needs consume too.
  -o json prints {"queue","purged","left"}.`,

	"close reader": `
  The name of a closed lease is free after at most 10 s.`,

	"close connection": `
  NAME is NODE/ID, from weida get connections, or a name or an address that only one connection has. The
  client gets 320, with a reason of at most 190 bytes. The messages return without using an attempt. The
  command needs the role admin, because a connection may use any number of queues.`,

	"remove": `
  Without a terminal, --yes is required. -o json prints the sum of the answers of the admin API.`,

	"redrive": `
  The target's ttl counts from a message's arrival. A message that has a time to live of its own keeps
  what is left of it.

  -o json prints the sum of the responses of the admin API. The text says how many messages went to each
  target, and how many were skipped for each reason:

  - not-ready: is being delivered, delayed or dead
  - no-origin: has no weida-origin-queue header, and there is no --to
  - untrusted-origin: has that header from neither a node nor an admin, and there is no --to
  - other-origin: did not come from the queue that --from names
  - not-a-source: came from a queue that no longer exists or has another dead-letter queue, and there is
    no --to
  - not-allowed: came from a queue to which the key may not publish
  - too-large: alone exceeds a limit of the target, or its node's messageMax
  - unreadable: is damaged

  A dead letter records only its last origin, and a redrive removes that. In a chain from a to b to c,
  run weida redrive c and then weida redrive b --to a.

  When a target is full, the command moves what fits and ends with E1011 and status 3. It goes on after
  a change of leader. With --count it ends with status 4 instead if a node's answer was lost, because it
  could then move too many.`,

	"unsubscribe": `
  -o json prints {"queue","subscription","result"}.`,

	"retire": `
  Only the key or client that holds the id can retire it. An admin uses delete producers. -o json prints
  {"queue","producer","result"}.`,

	"backup": `
  -o json prints {"file","id","created","messages","resources"}. Each resource has kind, name and
  result, and may have messages, bindings and notes, and for a history cut, lost and incomplete. The
  result is saved, or deleted for a resource that was being removed and is not in the file.`,

	"restore": `
  A damaged file gives status 10, and a cluster that cannot take the backup gives status 3. --queue
  works as for backup. After --finish without FILE, the cluster has today's AMQP defaults.

  -o json prints the same fields as for backup, and restoring if the cluster still refuses applications.
  The result of a resource is created, loaded (an existing queue got messages, or an exchange bindings),
  unchanged, skipped (an auto-delete queue that the server named) or verified.`,

	"client add": `
  -o json prints {"kind","name","result","fingerprint","key","context"}, and "https" with the path of
  https.json. So do client rotate and client https.

  If the client exists with these permissions, and the folder has its key, the result is unchanged. It
  is configured if the folder's context gets this cluster's nodes, as after a restore. Other
  permissions, or a folder without the key, give status 3.

  For a new client, a folder with a context file gives status 1. In a folder with old keys, the new key
  gets the next free name, such as NAME.2.key. An old key may have been revoked, so it is never
  registered.`,

	"client rotate": `
  The new key gets the next free name in the folder. Old keys stop working. Their files stay, and you
  may delete them. Every run makes a new key, also after an interruption. The token named folder is
  replaced in the same change.`,

	"client token add": `
  -o json prints {"client","name","result","token"}, and expires if the token has an end.`,

	"client token revoke": `
  The token itself may stand in place of NAME. -o json prints {"client","name","result"}.`,

	"client password set": `
  -o json prints {"kind","name","result"}. The result is set or unchanged.`,

	"client https": `
  An invalid token is replaced. A folder without the client's key is refused if it has somebody else's
  token, or if another folder has the client's token named folder.`,

	"client ca": `
  If a member does not answer, the command prints the others, names the missing one, and fails.`,

	"key new": `
  A node reads trust in its node file at its next start. The fingerprint also serves for a Client
  manifest. -o json prints {"fingerprint","role","path"}.`,

	"tls init": `
  The command changes nothing in the cluster. --https-name '' removes a node's names. -o json prints
  {"ca","created","nodes"}.`,

	"doctor": `
  -o json prints one object with worst, counts, checks and the underlying facts.

  The line "write cache" shows what the kernel knows about the devices under the file system, through
  partitions, volumes and mirrors. It fails if a drive has a volatile cache and the kernel was told that
  it has none. No flush reaches such a drive.

  The doctor keeps direct writes under way in an unnamed file of 32 MiB: 128 scattered ones of 4 KiB for
  a second, and then 16 of 1 MiB. It prints the requests and bytes a second, and the load that they
  carry. Fewer than 1,000 requests a second are a warning. The volume's other users are slower during
  those two seconds.

  A peer that does not answer is only a warning while this node is stopped, because the peer may not
  have been started yet. It is a failure while this node runs, or if the peer was named with --peer.`,

	"doctor bundle": `
  The command also works for a node that no longer starts. Only the owner can read the archive, and an
  existing file is never overwritten. The exit status is 0 once the archive is written, whatever the
  findings. With only an admin's context file, the archive has the cluster's state and nothing of a
  node's machine. -o json prints {"file","in","out"}.

  With --config, it asks the node's admin port, or else its api port with the node's key. With --data,
  it asks a node only if --context is given. It reads the last MiB of each log, and keeps only the
  attributes that it knows to be harmless.

  The archive never has private keys, message bodies, or the ids of producers and subscriptions. It also
  leaves out comments in the node file, the policies, addresses and credentials of connectors, and the
  names of files that the store does not know. Of the logs, it leaves out quoted text in errors, and
  lines that no node wrote.`,
}
