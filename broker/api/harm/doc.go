// Package harm judges whether a change destroys or weakens anything. Every way into a cluster uses Judge, and needs its
// user's consent for what that finds. See "One function judges a change" in docs/internals/design.md.
//
// The node that takes a request of the admin API calls it, so the command line, the console, the chart and a restore
// have no rules of their own. It refuses a change with harms unless the request has yes=1. With review=1 it only lists
// them. A command reviews all its changes, asks once, and then consents only to the kinds of harm that it has shown for
// each. Requests from AMQP and from RabbitMQ's API are their own consent. So are purge, remove and unbind for the
// things that they name. A policy names no bound of a queue's defaults, so RabbitMQ's API asks OfDefaults.
//
// A policy, a client or a repeated resource can change the harms of a later manifest. For such an input the node
// applies the manifests to a copy of its registry, and judges each there. A refusal thus comes before the first change.
//
// The judgement is no part of the state machine, because it needs counts from other logs. The node catches up, judges,
// and proposes the change with the version of the resource that it has judged. After a conflict it judges again. A
// message or a binding that arrives between the judgement and the commit is not seen, as if it had come just after the
// change.
//
// Omitted replicas are resolved in the same step, so the log has a number and old entries replay as before. An existing
// queue keeps its own. A new one gets three if there are three nodes, but no more than its pinned nodes or its existing
// dead-letter queue have.
//
// The routes that a revoked client has set up pass to whoever revokes it. They end in queues, which it can no longer
// read. Its connectors stop, because their other end may be its own. A client that only loses a permission could go on
// reading what its binding routes, so such a change is a harm instead.
package harm
