package report

import (
	"time"

	"weida/broker/api/wording"
)

func MiB(n int64) float64 { return float64(n) / (1 << 20) }

func Micros(d time.Duration) float64 { return float64(d.Nanoseconds()) / 1e3 }

func Plural(n int, what string) string { return wording.Amount(uint64(n), what) }
