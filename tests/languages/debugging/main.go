// A task that is terminated while it waits, a mapped one, and two whose goroutine panics.
package main

import (
	"fmt"
	"os"
	"sync"
	"syscall"
	"time"

	handoff "airflowhandoff"
)

func fetchRates(ctx *handoff.Context) (any, error) {
	_ = syscall.Kill(os.Getpid(), syscall.SIGTERM)
	<-ctx.Done()
	return nil, fmt.Errorf("fetching rates: %w", ctx.Err())
}

type partition struct {
	Region string
	Year   int
}

func load(_ *handoff.Context, args partition) (string, error) {
	return fmt.Sprint(args.Region, " ", args.Year), nil
}

// panicInGoroutine returns a task that is woken well before the panic has reached its last deferred call.
func panicInGoroutine(lastCall func()) handoff.Function {
	return func(*handoff.Context) (any, error) {
		var group sync.WaitGroup
		group.Add(1)
		go func() {
			defer lastCall()
			defer time.Sleep(50 * time.Millisecond)
			defer group.Done()
			panic("no rates")
		}()
		group.Wait()
		return nil, nil
	}
}

func main() {
	dag := handoff.NewDag("debugging")
	dag.Task("hang", fetchRates)
	dag.Task("load", handoff.Typed(load)).Expand("region", []string{"eu", "us", "asia"}).Expand("year", []int{2025, 2026})
	dag.Task("crash", panicInGoroutine(func() {}))
	dag.Task("recover", panicInGoroutine(func() { _ = recover() }))
	os.Exit(dag.Run())
}
