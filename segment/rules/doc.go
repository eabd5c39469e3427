// Package rules owns the switches that disable single rules of the format. Tests use them to show that each rule is
// needed: with a rule off, the test of that rule must fail.
//
// Only tests write to Off. It is read for every record without a lock, so set it before a test starts goroutines and
// restore it afterwards.
package rules
