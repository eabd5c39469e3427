// Package testseed gives random tests their seeds. The seeds are fixed, so a test that passes once passes again.
//
// WEIDA_SEED sets the first seed and WEIDA_RUNS the number of runs. WEIDA_SEED alone repeats one run.
package testseed
