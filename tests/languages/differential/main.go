// The scenarios of tests/system/dags/parity_scenarios.py in Go.
package main

import (
	"errors"
	"os"

	handoff "airflowhandoff"
)

type row struct {
	Amount handoff.Decimal `json:"amount"`
	Due    string          `json:"due"`
	Note   *string         `json:"note"`
}

func secrets(name string) handoff.Function {
	return func(ctx *handoff.Context) (any, error) {
		value, err := ctx.Variable(name)
		if err != nil {
			return nil, err
		}
		connection, err := ctx.Connection(name)
		if handoff.IsNotFound(err) {
			return []any{value, nil}, nil
		} else if err != nil {
			return nil, err
		}
		return []any{value, []any{connection.Host, connection.Port, connection.Schema, connection.Extra}}, nil
	}
}

func pull(task string) handoff.Function {
	return func(ctx *handoff.Context) (any, error) {
		value, _, err := handoff.Pull[any](ctx, task, handoff.XComQuery{})
		return []any{value}, err
	}
}

func params(ctx *handoff.Context) (any, error) {
	var limit int
	var region string
	var note *string
	err := errors.Join(ctx.Param("limit", &limit), ctx.Param("region", &region), ctx.Param("note", &note))
	return []any{limit, region, note}, err
}

func run(ctx *handoff.Context) (any, error) {
	var conf map[string]string
	var logical any
	if date, ok := ctx.LogicalDate(); ok {
		logical = date
	}
	err := ctx.Conf(&conf)
	return []any{conf, logical, ctx.RunAfter().Year() > 2000}, err
}

func backend(ctx *handoff.Context) (any, error) {
	rows, _, err := handoff.Pull[[]row](ctx, "rows", handoff.XComQuery{})
	if err != nil {
		return nil, err
	}
	return []any{len(rows), string(rows[0].Amount), rows[0].Due, rows[0].Note}, nil
}

func timeout(ctx *handoff.Context) (any, error) {
	<-ctx.Done()
	return nil, errors.Join(ctx.Push("first", true), ctx.Push("second", true))
}

func retry(ctx *handoff.Context) (any, error) {
	if ctx.TryNumber == 1 {
		return nil, errors.Join(ctx.Push("stale", true), errors.New("the first try fails"))
	}
	stale, _, err := handoff.Pull[any](ctx, ctx.TaskID, handoff.XComQuery{Key: "stale"})
	return []any{ctx.TryNumber, stale}, err
}

func echo(_ *handoff.Context, args struct{ Value any }) ([]any, error) { return []any{args.Value}, nil }

func outputs(*handoff.Context) (any, error) {
	return map[string]any{"total": handoff.Decimal("19.99"), "count": 2}, nil
}

func main() {
	tasks := handoff.New()
	for name, function := range map[string]handoff.Function{
		"worker_secrets": secrets("differential_worker"), "environment": secrets("differential_environment"),
		"database": secrets("differential_database"), "mapped": pull("square"), "sibling": pull("member"),
		"absent": pull("nothing"), "params": params, "backend": backend, "timeout": timeout, "retry": retry,
		"callback": pull("nothing"), "template": handoff.Typed(echo), "group_argument": handoff.Typed(echo),
		"outputs": outputs, "run": run, "check_limits": pull("nothing"),
		"backend_argument": handoff.Typed(echo), "backend_mapped": pull("repeat"),
	} {
		tasks.Task("differential", "go_"+name, function).Task("differential", "runtime_go_"+name, function)
	}
	os.Exit(tasks.Run())
}
