package report

import (
	"fmt"
	"strings"
	"time"

	"weida/internal/text/input"
)

// SizeFlag is a flag that holds a number of bytes.
type SizeFlag int64

// Set implements pflag.Value.
func (f *SizeFlag) Set(s string) error {
	n, err := input.ParseSize(s)
	if err != nil {
		return fmt.Errorf("%w; want a size such as 256, 70KB or 1MiB", err)
	}
	*f = SizeFlag(n)
	return nil
}

func (f *SizeFlag) String() string { return strings.ReplaceAll(SizeName(int64(*f)), " ", "") }

// Type implements pflag.Value.
func (*SizeFlag) Type() string { return "size" }

// SizeName returns a size in the largest unit that divides it.
func SizeName(n int64) string {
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

func MiB(n int64) string { return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20)) }

func Micros(d time.Duration) float64 { return float64(d.Nanoseconds()) / 1e3 }

func MegabytesPerSecond(bytes int64, d time.Duration) float64 {
	return float64(bytes) / 1e6 / d.Seconds()
}

func Plural(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}

// FormatOptional formats a figure with the given number of decimals, or returns a dash if it was not measured.
func FormatOptional(v *float64, decimals int) string {
	if v == nil {
		return "-"
	}
	return fmt.Sprintf("%.*f", decimals, *v)
}

// NodeName returns the name of node i in reports and in the names of profiles.
func NodeName(i int) string { return fmt.Sprint("node", i+1) }
