package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
)

// checkNumericData keeps a node from starting empty beside its own data. Earlier releases read `data: 01` as a number
// and stored the data in the directory 1.
func checkNumericData(config, data string) error {
	var earlier string
	if n, err := strconv.ParseInt(data, 0, 64); err == nil {
		earlier = fmt.Sprint(n)
	} else if f, err := strconv.ParseFloat(data, 64); err == nil {
		earlier = fmt.Sprint(f)
	} else {
		return nil
	}
	_, named := os.Stat(beside(config, data))
	_, stored := os.Stat(filepath.Join(beside(config, earlier), "LOCK"))
	if errors.Is(named, fs.ErrNotExist) && stored == nil {
		return fmt.Errorf("data: the directory %s does not exist, but %s holds a node's data, and earlier releases read "+
			"%[1]s as %[2]s; write `data: %[2]s` to keep that data, or create %[1]s to start without it", data, earlier)
	}
	return nil
}
