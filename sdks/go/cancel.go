package airflowhandoff

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"time"
)

// The default is below the 5 seconds after which a coordinator sends SIGKILL.
const defaultGracePeriod = 3 * time.Second

const exitTerminated = 128 + int(syscall.SIGTERM)

// The main goroutine, which runs the task function, comes before those that are cut.
const maxStackBytes = 64 << 10

// stackLogLock keeps a cancelled task from exiting before its goroutines are in the log.
var stackLogLock sync.Mutex

var errTerminated = errors.New("the task was cancelled by SIGTERM")

// GracePeriod sets how long a task may clean up after its Context is cancelled. The default is 3 seconds.
// The coordinator's kill_grace is an upper limit.
func (t *Tasks) GracePeriod(period time.Duration) *Tasks {
	t.grace = period
	return t
}

// cancelOnSIGTERM returns a context that SIGTERM cancels. The process exits when the grace period has passed.
func cancelOnSIGTERM(grace time.Duration) context.Context {
	ctx, cancel := context.WithCancelCause(context.Background())
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM)
	go func() {
		<-signals
		time.AfterFunc(grace, func() { os.Exit(exitTerminated) })
		stackLogLock.Lock()
		defer stackLogLock.Unlock()
		stacks := formatGoroutines() // before the cancellation wakes them
		cancel(errTerminated)
		Logger(sdkLogger).Error("The task was cancelled by SIGTERM. Its goroutines were here:\n" + stacks)
	}()
	return ctx
}

// formatGoroutines returns the stacks of all goroutines except the calling one.
func formatGoroutines() string {
	buffer := make([]byte, maxStackBytes)
	length := runtime.Stack(buffer, true)
	_, stacks, _ := strings.Cut(string(buffer[:length]), "\n\n")
	if length == len(buffer) {
		stacks += "\n[further goroutines are omitted]"
	}
	return stacks
}

// logCancellation logs the error of a cancelled function, if it has one, after the goroutines.
func logCancellation(err error) {
	stackLogLock.Lock()
	defer stackLogLock.Unlock()
	if err != nil {
		Logger(sdkLogger).Error(fmt.Sprintf("The cancelled function returned an error: %v", err))
	}
}
