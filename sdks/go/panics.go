package airflowhandoff

import (
	"runtime"
	"time"
)

const (
	maxPanicWait      = 2 * time.Second
	panicPollInterval = 5 * time.Millisecond
)

// waitForPanics gives a goroutine that is panicking the time to crash the process, or to recover.
//
// A panic first runs the deferred calls. One such as WaitGroup.Done wakes the task, which could report success before
// the process dies. The wait needs a limit, because a recovered panic looks the same until its deferred call returns.
func waitForPanics(limit time.Duration) {
	deadline := time.Now().Add(limit)
	for hasPanickingGoroutine() {
		if time.Now().After(deadline) {
			Logger(sdkLogger).Warn("A goroutine is still handling a panic. The task ends as if it had recovered.")
			return
		}
		time.Sleep(panicPollInterval)
	}
}

// hasPanickingGoroutine reads the profile, because runtime.Stack hides the runtime's own frames.
func hasPanickingGoroutine() bool {
	checked := map[uintptr]bool{}
	for _, record := range readGoroutineProfile() {
		for _, returnAddress := range record.Stack() {
			if !checked[returnAddress] && runtime.FuncForPC(returnAddress-1).Name() == "runtime.gopanic" {
				return true
			}
			checked[returnAddress] = true
		}
	}
	return false
}

func readGoroutineProfile() []runtime.StackRecord {
	count := runtime.NumGoroutine()
	for {
		records := make([]runtime.StackRecord, count+count/4+8) // more can start in the meantime
		var fits bool
		if count, fits = runtime.GoroutineProfile(records); fits {
			return records[:count]
		}
	}
}
