// The program of the Dag sdks_go, which doubles the numbers of the task before it, and of runtime_*.
package main

import (
	"os"

	handoff "airflowhandoff"
)

func double(ctx *handoff.Context) (any, error) {
	values, _, err := handoff.Pull[[]int64](ctx, "numbers", handoff.XComQuery{})
	if err != nil {
		return nil, err
	}
	handoff.Logger("sdks_go").Info("doubling in go", "count", len(values))
	for index := range values {
		values[index] *= 2
	}
	return values, nil
}

type order struct {
	Region string
	Limit  int
	Ratio  float64
}

func price(_ *handoff.Context, given order) (any, error) {
	return []any{given.Region, given.Limit, given.Ratio}, nil
}

func note(ctx *handoff.Context) (any, error) {
	return nil, ctx.SetRunNote("approved by go")
}

func main() {
	priced := handoff.Typed(price)
	tasks := handoff.New().Task("sdks_go", "double", double).Task("runtime_note_go", "note", note)
	tasks.Task("runtime_arguments", "go_defaults", priced)
	os.Exit(tasks.Task("runtime_arguments", "go", priced).Task("runtime_arguments", "go_hosted", priced).Run())
}
