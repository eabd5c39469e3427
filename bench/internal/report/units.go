package main

import (
	"fmt"
	"strings"
	"time"

	"weida/internal/text/input"
)

// sizeFlag is a flag that holds a number of bytes.
type sizeFlag int64

// Set implements pflag.Value.
func (f *sizeFlag) Set(s string) error {
	n, err := input.ParseSize(s)
	if err != nil {
		return fmt.Errorf("%w; want a size such as 256, 70KB or 1MiB", err)
	}
	*f = sizeFlag(n)
	return nil
}

func (f *sizeFlag) String() string { return strings.ReplaceAll(sizeName(int64(*f)), " ", "") }

// Type implements pflag.Value.
func (*sizeFlag) Type() string { return "size" }

// sizeName returns a size in the largest unit that divides it.
func sizeName(n int64) string {
	for _, u := range []struct {
		name string
		size int64
	}{{"TiB", 1 << 40}, {"GiB", 1 << 30}, {"GB", 1e9}, {"MiB", 1 << 20}, {"MB", 1e6}, {"KiB", 1 << 10}, {"KB", 1e3}} {
		if n >= u.size && n%u.size == 0 {
			return fmt.Sprintf("%d %s", n/u.size, u.name)
		}
	}
	return fmt.Sprintf("%d B", n)
}

func mib(n int64) string { return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20)) }

func micros(d time.Duration) float64 { return float64(d.Nanoseconds()) / 1e3 }

func megabytesPerSecond(bytes int64, d time.Duration) float64 {
	return float64(bytes) / 1e6 / d.Seconds()
}

func plural(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}

// formatOptional formats a figure with the given number of decimals, or returns a dash if it was not measured.
func formatOptional(v *float64, decimals int) string {
	if v == nil {
		return "-"
	}
	return fmt.Sprintf("%.*f", decimals, *v)
}

// nodeName returns the name of node i in reports and in the names of profiles.
func nodeName(i int) string { return fmt.Sprint("node", i+1) }
