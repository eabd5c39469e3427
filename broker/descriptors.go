package broker

// descriptorBudget divides the process's limit of open files. What it leaves over is for large bodies in transit,
// connectors and the HTTP side.
type descriptorBudget struct {
	openFiles  int // that the logs keep open; the store opens a sixteenth as many logs at a time
	jobWorkers int // each of which has up to three files open
}

func budgetFor(limit int) descriptorBudget {
	return descriptorBudget{openFiles: max(limit/3, 8), jobWorkers: min(max(limit/16, 2), 64)}
}
