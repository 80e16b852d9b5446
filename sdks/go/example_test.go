package airflowhandoff_test

import (
	"errors"
	"fmt"
	"os"
	"time"

	handoff "airflowhandoff"
)

func Example() {
	greet := func(_ *handoff.Context, args struct{ Name string }) (string, error) {
		return "Hello, " + args.Name, nil
	}
	os.Exit(handoff.New().Task("greetings", "greet", handoff.Typed(greet)).Run())
}

func ExampleTyped() {
	type order struct {
		UnitPrice int
		Count     int
	}
	price := handoff.Typed(func(_ *handoff.Context, args order) (int, error) {
		return args.UnitPrice * args.Count, nil
	})

	fmt.Println(price(handoff.NewTestContext(handoff.TestInputs{Arguments: map[string]any{"unit_price": 7, "count": 6}})))
	fmt.Println(price(handoff.NewTestContext(handoff.TestInputs{Arguments: map[string]any{"unit_price": 7}})))
	// Output:
	// 42 <nil>
	// <nil> invalid task arguments: Count: the argument is missing and has no default
}

func ExampleTypedWithDefaults() {
	type options struct {
		Limit  int
		DryRun bool
	}
	load := handoff.TypedWithDefaults(func(_ *handoff.Context, args options) (string, error) {
		return fmt.Sprintf("%+v", args), nil
	}, options{Limit: 100})

	fmt.Println(load(handoff.NewTestContext(handoff.TestInputs{Arguments: map[string]any{"dry_run": true}})))
	// Output: {Limit:100 DryRun:true} <nil>
}

func ExamplePull() {
	ctx := handoff.NewTestContext(handoff.TestInputs{XComs: map[string]any{"extract": []int{1, 2, 3}}})

	fmt.Println(handoff.Pull[[]int](ctx, "extract", handoff.XComQuery{}))
	fmt.Println(handoff.Pull[[]int](ctx, "extract", handoff.XComQuery{Key: "rejected"}))
	// Output:
	// [1 2 3] true <nil>
	// [] false <nil>
}

func ExampleDate() {
	type invoice struct {
		Due    handoff.Date    `json:"due"`
		Amount handoff.Decimal `json:"amount"`
	}
	stored := invoice{handoff.Date{Time: time.Date(2027, 1, 15, 0, 0, 0, 0, time.UTC)}, "19.90"}
	ctx := handoff.NewTestContext(handoff.TestInputs{XComs: map[string]any{"draft": stored}})

	draft, _, _ := handoff.Pull[invoice](ctx, "draft", handoff.XComQuery{})
	fmt.Println(draft.Due, draft.Due.Weekday(), draft.Amount)
	// Output: 2027-01-15 Friday 19.90
}

func ExampleContext_Param() {
	ctx := handoff.NewTestContext(handoff.TestInputs{Params: map[string]any{"limit": 3}})

	var limit int
	err := ctx.Param("limit", &limit)
	fmt.Println(limit, err)
	// Output: 3 <nil>
}

func ExampleContext_VariableJSON() {
	ctx := handoff.NewTestContext(handoff.TestInputs{Variables: map[string]string{"regions": `["eu", "us"]`}})

	var regions []string
	err := ctx.VariableJSON("regions", &regions)
	fmt.Println(regions, err)
	fmt.Println(handoff.IsNotFound(ctx.VariableJSON("currencies", &regions)))
	// Output:
	// [eu us] <nil>
	// true
}

func ExampleContext_Connection() {
	host, login, password, schema, extra := "db.example", "ada", "p@ss", "books", `{"sslmode": "require"}`
	ctx := handoff.NewTestContext(handoff.TestInputs{Connections: []handoff.Connection{
		{ID: "db", Type: "postgres", Host: &host, Login: &login, Password: &password, Schema: &schema, Extra: &extra}}})

	db, _ := ctx.Connection("db")
	var options struct{ SSLMode string }
	err := db.ExtraInto(&options)
	fmt.Println(db.URL(), options.SSLMode, err)
	// Output: postgres://ada:p%40ss@db.example/books require <nil>
}

func ExampleContext_State() {
	ctx := handoff.NewTestContext(handoff.TestInputs{})

	_ = ctx.State().Set("page", 7) // the next try can continue from here
	var page int
	found, err := ctx.State().Get("page", &page)
	fmt.Println(page, found, err)
	// Output: 7 true <nil>
}

func ExampleSkip() {
	load := func(ctx *handoff.Context) (int, error) {
		files, _, err := handoff.Pull[[]string](ctx, "list_files", handoff.XComQuery{})
		if err == nil && len(files) == 0 {
			return 0, handoff.Skip("there are no new files")
		}
		return len(files), err
	}

	_, err := load(handoff.NewTestContext(handoff.TestInputs{}))
	fmt.Println(errors.Is(err, handoff.ErrSkip))
	// Output: true
}

func ExampleDeferUntil() {
	wait := func(*handoff.Context) (string, error) {
		return "", handoff.DeferUntil(time.Now().Add(time.Hour), "report")
	}
	report := func(*handoff.Context) (string, error) { return "an hour has passed", nil }
	os.Exit(handoff.New().
		Task("sales", "wait", handoff.Returning(wait)).
		Resume("sales", "wait", "report", handoff.Returning(report)).
		Run())
}

func ExampleContext_AskHuman() {
	choose := func(ctx *handoff.Context) (string, error) {
		answer, err := ctx.AskHuman(handoff.Question{Subject: "Which region?", Options: []string{"eu", "us"}})
		return answer.Choice(), err // the error suspends the task until there is an answer
	}
	os.Exit(handoff.New().Task("sales", "choose", handoff.Returning(choose)).Run())
}

func ExampleDag_ApproveValue() {
	total := func(*handoff.Context) (int, error) { return 4200, nil }
	pay := func(_ *handoff.Context, args struct{ Amount int }) (int, error) { return args.Amount, nil }

	dag := handoff.NewDag("payment")
	approved := dag.ApproveValue("approve", dag.Task("total", handoff.Returning(total)),
		handoff.ApprovalPolicy{Subject: "Pay this amount?", RequiredApprovals: 2})
	dag.Task("pay", handoff.Typed(pay)).Arg("amount", approved)
	os.Exit(dag.Run())
}
