package airflowhandoff

import (
	"sync"
	"testing"
	"time"
)

func TestWaitEndsIfARecoveringCallNeverReturns(t *testing.T) {
	recovered, release := make(chan bool), make(chan bool)
	go func() {
		defer func() {
			recovered <- recover() != nil
			<-release
		}()
		panic("boom")
	}()
	<-recovered
	waitForPanics(time.Millisecond)
	if !hasPanickingGoroutine() {
		t.Error("the panic was not found")
	}
	close(release)
	waitForPanics(time.Minute)
	if hasPanickingGoroutine() {
		t.Error("the panic was found after it had ended")
	}
}

// BenchmarkPanicCheck runs a task that has 100 live goroutines when it returns, without and with the check.
func BenchmarkPanicCheck(b *testing.B) {
	b.Run("without", func(b *testing.B) { runWithGoroutines(b, func() {}) })
	b.Run("with", func(b *testing.B) { runWithGoroutines(b, func() { waitForPanics(maxPanicWait) }) })
}

func runWithGoroutines(b *testing.B, check func()) {
	for range b.N {
		var started, finished sync.WaitGroup
		release := make(chan bool)
		for range 100 {
			started.Add(1)
			finished.Go(func() {
				started.Done()
				<-release
			})
		}
		started.Wait()
		check()
		close(release)
		finished.Wait()
	}
}
