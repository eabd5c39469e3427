// Package api has no code. What a node and the users of its admin API share belongs in this folder: the types of the
// answers, the rules that judge them, and the client. The HTTP routes are in package admin.
//
//   - status has the types that a node reports, and the rules that judge health.
//   - adminclient is the typed client.
//   - harm judges whether a change destroys or weakens something, and so needs consent.
//   - capacity checks whether a queue has room for a move.
//   - filter tests messages against an operator's conditions.
//   - pubresult, specset and wording have the forms of a publish's result, of a set of specs and of printed values.
package api
