// Package budgettest has only tests. They count what one message or one consumer costs a cluster, and fail if that
// exceeds its budget. The counts are of the whole process, so the tests have a package of their own.
package budgettest
