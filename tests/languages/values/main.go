// Describes each value that a Python task has stored, as tests/unit/sdks/test_stored_values.py expects.
package main

import (
	"fmt"
	"os"

	handoff "airflowhandoff"
)

func describe[T any](ctx *handoff.Context, format func(T) any) (any, error) {
	value, _, err := handoff.Pull[T](ctx, "upstream", handoff.XComQuery{})
	if err != nil {
		return nil, err
	}
	return fmt.Sprint(format(value)), nil
}

func same[T any](value T) any { return value }

func read(ctx *handoff.Context) (any, error) {
	value, _, err := handoff.Pull[any](ctx, "upstream", handoff.XComQuery{})
	if err == nil {
		err = ctx.Push("passed", value)
	}
	if err != nil {
		return nil, err
	}
	switch kind, _, _ := handoff.Pull[string](ctx, "upstream", handoff.XComQuery{Key: "kind"}); kind {
	case "bool":
		return describe(ctx, same[bool])
	case "number":
		return describe(ctx, same[float64])
	case "time":
		return describe(ctx, func(value handoff.DateTime) any { return value.Format("2006-01-02 15:04 -0700") })
	case "record":
		return describe(ctx, func(value struct{ Amount int }) any { return value.Amount })
	case "list":
		return describe(ctx, func(value [2]int) any { return value[0] + value[1] })
	}
	return describe(ctx, same[string])
}

func main() { os.Exit(handoff.New().Task("values", "read", read).Run()) }
