// The target program for the conformance test suite. `handoff conformance tasks` describes each task.
package main

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	handoff "airflowhandoff"
)

const dag = "conformance"

func orNone(text string, err error) (any, error) {
	if handoff.IsNotFound(err) {
		return "none", nil
	}
	return text, err
}

func text(found *string) any {
	if found == nil {
		return nil
	}
	return *found
}

func pullRaw(taskID string, query handoff.XComQuery) handoff.Function {
	return func(ctx *handoff.Context) (any, error) {
		value, _, err := handoff.Pull[handoff.RawValue](ctx, taskID, query)
		return value, err
	}
}

func xcomRoundtrip(ctx *handoff.Context) (any, error) {
	value, found, err := handoff.Pull[handoff.RawValue](ctx, "upstream", handoff.XComQuery{})
	if !found {
		return nil, err
	}
	return value, ctx.Push("copy", value)
}

func variableRoundtrip(ctx *handoff.Context) (any, error) {
	value, err := ctx.Variable("source")
	if err != nil {
		return nil, err
	}
	if err := ctx.SetVariable("target", value); err != nil {
		return nil, err
	}
	if value, err = ctx.Variable("target"); err != nil {
		return nil, err
	}
	return value, ctx.DeleteVariable("source")
}

func two(first, second string) handoff.Function {
	return func(ctx *handoff.Context) (any, error) {
		one, err := ctx.Variable(first)
		if err != nil {
			return nil, err
		}
		other, err := ctx.Variable(second)
		return []any{one, other}, err
	}
}

func parallel(ctx *handoff.Context) (any, error) {
	var all sync.WaitGroup
	found, failed := make([]string, 4), make([]error, 4)
	for n := range found {
		all.Add(1)
		go func(n int) {
			defer all.Done()
			found[n], failed[n] = ctx.Variable(fmt.Sprintf("v%d", n))
		}(n)
	}
	all.Wait()
	return found, errors.Join(failed...)
}

func connection(ctx *handoff.Context) (any, error) {
	db, err := ctx.Connection("db")
	if err != nil {
		return nil, err
	}
	var port any
	if db.Port != nil {
		port = *db.Port
	}
	return []any{db.Type, text(db.Host), text(db.Login), text(db.Password), port, text(db.Schema)}, nil
}

func policy(err error, _ *handoff.Context) error {
	switch err.Error() {
	case "later":
		return handoff.RetryAfter(5*time.Second, "later")
	case "never":
		return handoff.Fail("never")
	}
	return nil
}

func logs(logger string, records ...string) handoff.Function {
	return func(*handoff.Context) (any, error) {
		for _, record := range records {
			handoff.Logger(logger).Info(record)
		}
		return nil, nil
	}
}

type args struct {
	Name  string
	Count int
	Ratio *float64
}

func arguments(_ *handoff.Context, args args) (any, error) {
	ratio := 0.5
	if args.Ratio != nil {
		ratio = *args.Ratio
	}
	return []any{args.Name, args.Count, ratio}, nil
}

type row struct{ Row, Factor int }

type rows struct{ Rows []int }

type letterAndNumber struct {
	Letter string
	Number int
}

func pair(ctx *handoff.Context, args letterAndNumber) (any, error) {
	return []any{args.Letter, args.Number}, ctx.SetMapIndexLabel(fmt.Sprint(args.Letter, args.Number))
}

// dags returns a native Dag, and a second one that is scheduled on its asset.
func dags() (*handoff.Dag, *handoff.Dag) {
	dag := handoff.NewDag("conformance_dag").Schedule("@daily").Tags("kit").Param("limit", 3).
		StartDate(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC))
	nothing := func(*handoff.Context) (any, error) { return nil, nil }
	numbers := dag.Task("extract", func(ctx *handoff.Context) (any, error) {
		var limit int
		err := ctx.Param("limit", &limit)
		found := make([]int, limit)
		for n := range found {
			found[n] = n + 1
		}
		return found, err
	}).Retries(2).Pool("kit")
	scale := func(_ *handoff.Context, args row) (any, error) { return args.Row * args.Factor, nil }
	scaled := dag.Task("scale", handoff.Typed(scale)).Expand("row", numbers).Arg("factor", 2)
	add := func(_ *handoff.Context, args rows) (any, error) {
		sum := 0
		for _, row := range args.Rows {
			sum += row
		}
		return sum, nil
	}
	sum := dag.Task("total", handoff.Typed(add)).Arg("rows", scaled)
	choice := dag.Branch("choose", func(ctx *handoff.Context) (any, error) {
		if total, _, err := handoff.Pull[int](ctx, "total", handoff.XComQuery{}); err != nil || total <= 5 {
			return "small", err
		}
		return "large", nil
	}).After(sum)
	large := dag.Task("large", nothing).After(choice)
	dag.Task("small", nothing).After(choice)
	dag.Group("end").Task("close", nothing).After(large).Outlet("report")
	waiting := handoff.NewDag("conformance_assets").ScheduleAssets("report")
	read := waiting.Task("read", func(*handoff.Context) (any, error) { return []int{5, 6, 7}, nil })
	waiting.Task("pair", handoff.Typed(pair)).
		Expand("letter", []string{"a", "b"}).Expand("number", read)
	return dag, waiting
}

func generated(id string) *handoff.Dag {
	dag := handoff.NewDag(id)
	question := func(*handoff.Context) (handoff.Question, error) { return handoff.Question{Subject: "Route?"}, nil }
	approve := dag.Approval("approve", question)
	route := dag.Branch("route", func(*handoff.Context) (any, error) { return "b", nil }).After(approve)
	for _, id := range []string{"a", "b", "c"} {
		dag.Task(id, func(*handoff.Context) (any, error) { return nil, nil }).After(route)
	}
	return dag
}

type order struct {
	Amount int             `json:"amount"`
	Price  handoff.Decimal `json:"price"`
	Due    handoff.Date    `json:"due"`
}

type typedValues struct {
	DateTime  *handoff.DateTime  `json:"datetime"`
	Date      *handoff.Date      `json:"date"`
	TimeDelta *handoff.TimeDelta `json:"timedelta"`
	Decimal   *handoff.Decimal   `json:"decimal"`
	UUID      *handoff.UUID      `json:"uuid"`
	Integers  *[]int64           `json:"integers"`
	Unsigned  *uint64            `json:"unsigned"`
	String    *string            `json:"string"`
	Order     *order             `json:"order"`
}

type store interface {
	Get(key string, into any) (bool, error)
	Set(key string, value any) error
	Delete(key string) error
	Clear() error
}

func addStoreTasks(tasks *handoff.Tasks, name, key string, open func(*handoff.Context) store) {
	get := func(ctx *handoff.Context) (any, error) {
		var value any = "none"
		_, err := open(ctx).Get(key, &value)
		return value, err
	}
	tasks.Task(dag, name, func(ctx *handoff.Context) (any, error) {
		state, count := open(ctx), 0
		if _, err := state.Get(key, &count); err != nil {
			return nil, err
		}
		if err := errors.Join(state.Set(key, count+1), state.Set("gone", true), state.Delete("gone")); err != nil {
			return nil, err
		}
		return get(ctx)
	})
	tasks.Task(dag, name+"_get", get)
	tasks.Task(dag, name+"_clear", func(ctx *handoff.Context) (any, error) { return nil, open(ctx).Clear() })
}

var report = handoff.AssetRef{Name: "report"}

func assetRead(ctx *handoff.Context) (rows []any, err error) {
	events, err := ctx.AssetEvents(report, handoff.EventQuery{})
	for _, event := range events {
		rows = append(rows, event.Extra["rows"])
	}
	return rows, err
}

func woken(_ *handoff.Context, args struct{ Kept, Event any }) ([]any, error) {
	return []any{args.Kept, args.Event}, nil
}

func cleanUp(ctx *handoff.Context) (any, error) {
	defer handoff.Logger("conformance.cleanup").Info("cleaned up")
	_, err := ctx.Variable("ready")
	<-ctx.Done()
	return "partial", err
}

func main() {
	native, waiting := dags()
	handoff.Logger("conformance.load").Info("loading")
	tasks := handoff.New().Dag(native).Dag(waiting)
	if id := os.Getenv("CONFORMANCE_DAG"); id != "" {
		tasks.Dag(generated(id))
	}
	run := func(taskID string, function handoff.Function) { tasks.Task(dag, taskID, function) }
	returns := func(value any, err error) handoff.Function {
		return func(*handoff.Context) (any, error) { return value, err }
	}
	run("succeed", returns(nil, nil))
	run("fail", func(*handoff.Context) (any, error) { panic("broken on purpose") })
	run("fail_for_good", returns(nil, handoff.Fail("never again")))
	run("skip", returns(nil, handoff.Skip("nothing to do")))
	run("retry_later", returns(nil, handoff.RetryAfter(90*time.Second, "busy")))
	run("retry_policy", func(ctx *handoff.Context) (any, error) {
		text, err := ctx.Variable("error")
		if err == nil {
			err = errors.New(text)
		}
		return nil, err
	})
	tasks.RetryPolicy(dag, "retry_policy", policy)
	run("reschedule", func(ctx *handoff.Context) (any, error) {
		if ctx.RescheduleCount == 0 {
			return nil, handoff.Reschedule(time.Now().Add(time.Minute))
		}
		return []int64{ctx.TryNumber, ctx.RescheduleCount}, nil
	})
	run("ask", func(ctx *handoff.Context) (any, error) {
		answer, err := ctx.AskHuman(handoff.Question{Subject: "Publish?", Options: []string{"yes", "no"},
			Body: "The report is ready.", Params: map[string]any{"reason": "none"}})
		return answer.Choice(), err
	})
	run("ask_typed", func(ctx *handoff.Context) (any, error) {
		due := handoff.Date{Time: time.Date(2027, 1, 15, 0, 0, 0, 0, time.UTC)}
		form := map[string]any{"decimal": handoff.Decimal("1.50"), "date": due, "timedelta": 90 * time.Second}
		answer, err := ctx.AskHuman(handoff.Question{Subject: "Pay?", Params: form})
		return answer.Params, err
	})
	run("identity", func(ctx *handoff.Context) (any, error) {
		return []any{ctx.DagID, ctx.TaskID, ctx.RunID, ctx.TryNumber, ctx.MapIndex}, nil
	})
	run("xcom_roundtrip", xcomRoundtrip)
	run("xcom_key", pullRaw("upstream", handoff.XComQuery{Key: "part"}))
	index := int64(2)
	run("xcom_instance", pullRaw("mapped", handoff.XComQuery{MapIndex: &index}))
	run("return_list", returns([]int{1, 2, 3}, nil))
	run("return_number", returns(5, nil))
	run("variable_roundtrip", variableRoundtrip)
	run("variable_default", func(ctx *handoff.Context) (any, error) { return orNone(ctx.Variable("missing")) })
	run("variable_get", func(ctx *handoff.Context) (any, error) { return ctx.Variable("source") })
	run("variable_two", two("first", "second"))
	run("parallel", parallel)
	run("connection", connection)
	run("connection_missing", func(ctx *handoff.Context) (any, error) {
		found, err := ctx.Connection("missing")
		if err != nil {
			return orNone("", err)
		}
		return found.Type, nil
	})
	run("log_levels", func(*handoff.Context) (any, error) {
		log := handoff.Logger("conformance.levels")
		log.Debug("debug")
		log.Info("info")
		log.Warn("warning")
		log.Error("error")
		return nil, nil
	})
	run("log_fields", func(*handoff.Context) (any, error) {
		handoff.Logger("conformance.fields").Info("fields", "rows", 3, "who", "Grüße")
		return nil, nil
	})
	run("log_text", logs("conformance.text", "Grüße, 世界 🚀", "two\nlines"))
	many := make([]string, 500)
	for n := range many {
		many[n] = fmt.Sprintf("record %d", n)
	}
	run("log_order", logs("conformance.order", many...))
	run("log_long", logs("conformance.long", strings.Repeat("x", 200_000)))
	run("log_output", func(*handoff.Context) (any, error) {
		fmt.Println("to stdout")
		fmt.Fprintln(os.Stderr, "to stderr")
		return nil, nil
	})
	run("sleep", func(ctx *handoff.Context) (any, error) {
		if _, err := ctx.Variable("ready"); err != nil {
			return nil, err
		}
		time.Sleep(time.Minute)
		return nil, nil
	})
	run("arguments", handoff.Typed(arguments))
	run("clean_up", cleanUp)
	run("typed_values", handoff.Returning(func(ctx *handoff.Context) (typedValues, error) {
		values, _, err := handoff.Pull[typedValues](ctx, "upstream", handoff.XComQuery{})
		return values, err
	}))
	run("defer", returns(nil, handoff.Defer(handoff.Deferral{Trigger: "example.Trigger", Resume: "woken",
		TriggerKwargs: map[string]any{"moment": 1}, Kwargs: map[string]any{"kept": []int{1, 2}}, Timeout: 5 * time.Second})))
	tasks.Resume(dag, "defer", "woken", handoff.Typed(woken))
	addStoreTasks(tasks, "task_store", "cursor", func(ctx *handoff.Context) store { return ctx.State() })
	addStoreTasks(tasks, "asset_store", "mark", func(ctx *handoff.Context) store { return ctx.AssetState(report) })
	run("asset_emit", func(ctx *handoff.Context) (any, error) {
		return nil, ctx.Emit(report, handoff.AssetEvent{Extra: map[string]int{"rows": 3}})
	})
	run("asset_read", handoff.Returning(assetRead))
	run("probe", probe)
	os.Exit(tasks.Run())
}
