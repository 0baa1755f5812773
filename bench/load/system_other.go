//go:build !linux

package load

import "time"

func sleep(d time.Duration) { time.Sleep(d) }

func openFiles() uint64 { return 0 }

func cpuTime() processorTime { return processorTime{} }
