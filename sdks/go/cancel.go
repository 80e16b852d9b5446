package airflowhandoff

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"syscall"
	"time"
)

// The default is below the 5 seconds after which a coordinator sends SIGKILL.
const defaultGracePeriod = 3 * time.Second

const exitTerminated = 128 + int(syscall.SIGTERM)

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
		cancel(errTerminated)
		time.Sleep(grace)
		os.Exit(exitTerminated)
	}()
	return ctx
}
