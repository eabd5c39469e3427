// Package budgettest has only tests. They count what one message costs a cluster, and fail if that exceeds its budget.
// Allocations and write calls are counted for the whole process, so the tests have a package of their own.
package budgettest
