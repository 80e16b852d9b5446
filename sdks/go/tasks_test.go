package airflowhandoff

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"airflowhandoff/internal/codec"
	"airflowhandoff/messages"
)

func expect(t *testing.T, got, want any) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %#v, want %#v", got, want)
	}
}

func returns(value any, err error) Function { return func(*Context) (any, error) { return value, err } }

// record replaces the supervisor with one that accepts and records every request.
func record(ctx *Context) *[]object {
	var requests []object
	ctx.client.exchange = func(request object) (fields, error) {
		plain, err := codec.Normalize(request)
		requests = append(requests, plain.(object))
		return nil, err
	}
	return &requests
}

func TestReasonIsLogged(t *testing.T) {
	for _, outcome := range []func(string) error{Fail, Skip, Retry} {
		output := captureLogs(t)
		err := fmt.Errorf("booking: %w", outcome("the ledger is closed"))
		New().Task("test", "test", returns(nil, err)).execute(NewTestContext(TestInputs{}))
		expect(t, strings.Contains(output.String(), "booking: the ledger is closed"), true)
	}
}

func TestPullAllAlwaysReturnsAList(t *testing.T) {
	ctx := NewTestContext(TestInputs{XComs: map[string]any{"one": []int{10}, "two": []int{10, 0}}})
	for task, want := range map[string][]int{"none": {}, "one": {10}, "two": {10, 0}} {
		got, err := PullAll[int](ctx, task, "")
		expect(t, err, nil)
		expect(t, got, want)
	}
}

func TestPullOfOneMappedResultNamesPullAll(t *testing.T) {
	ctx := NewTestContext(TestInputs{XComs: map[string]any{"number": 10, "text": "ten"}})
	for task, want := range map[string]bool{"number": true, "text": false} {
		_, _, err := Pull[[]int](ctx, task, XComQuery{})
		expect(t, strings.Contains(err.Error(), "use PullAll"), want)
	}
}

func TestFieldsThatAirflowReservesAreRenamed(t *testing.T) {
	for _, key := range []string{"msg", "target", "self", "method_name", "positional_args"} {
		output := captureLogs(t)
		Logger("test").Info("called", key, 1)
		expect(t, strings.Contains(output.String(), `"`+key+`_":1`), true)
	}
}

func TestNilResults(t *testing.T) {
	ctx := NewTestContext(TestInputs{})
	requests := record(ctx)
	expect(t, errors.Join(ctx.pushResult((*int)(nil)), ctx.pushResult([]Connection(nil))), nil)
	expect(t, len(*requests), 1)
	expect(t, (*requests)[0]["value"], []any{})
	expect(t, (*requests)[0]["mapped_length"], int64(0))
}

func TestBranchAcceptsNamedTypesAndPointers(t *testing.T) {
	type route string
	left := route("left")
	for _, chosen := range []any{left, &left, []route{left}, []any{"left"}, 5} {
		ctx := NewTestContext(TestInputs{})
		ctx.dag = NewDag("test")
		branch := ctx.dag.Branch("test", returns(chosen, nil))
		ctx.dag.Task("left", nil).After(branch)
		ctx.dag.Task("right", nil).After(branch)
		ctx.dag.Task("cleanup", nil).After(branch).AsTeardown()
		requests := record(ctx)
		_, err := branch.function(ctx)
		expect(t, err != nil, chosen == 5)
		if err == nil {
			expect(t, (*requests)[0]["value"], object{"skipped": []any{"right"}, "followed": []any{"left", "cleanup"}})
		}
	}
}

func TestTypedArguments(t *testing.T) {
	type args struct {
		OrderID int
		Note    *string
	}
	function := Typed(func(_ *Context, given *args) (args, error) { return *given, nil })
	result, err := function(NewTestContext(TestInputs{Arguments: object{"order_id": 7}}))
	expect(t, []any{result, err}, []any{args{OrderID: 7}, nil})
	for _, invalid := range []object{{}, {"order_id": nil}, {"order_id": "7"}} {
		_, err := function(NewTestContext(TestInputs{Arguments: invalid}))
		expect(t, strings.Contains(fmt.Sprint(err), "OrderID"), true)
	}
}

func TestQuestionInResumeFunction(t *testing.T) {
	ask := func(ctx *Context, args struct{ Event string }) (string, error) {
		answer, err := ctx.AskHuman(Question{Subject: "Load?"})
		return args.Event + " " + answer.Choice(), err
	}
	tasks := New().Task("", "", returns(nil, Fail("must not run"))).Resume("", "", "arrived", Typed(ask))
	run := func(method string, kwargs object) (terminal, []object) {
		ctx := newContext(NewTestContext(TestInputs{}), &client{},
			object{"ti_context": object{"next_method": method, "next_kwargs": kwargs}})
		requests := record(ctx)
		message := tasks.execute(ctx)
		return message, *requests
	}
	first, _ := run("arrived", object{"event": "orders.csv"})
	stored, _ := codec.Normalize(first.(messages.AwaitInputTask).NextKwargs)
	_, requests := run(askMethod, merge(stored.(object), object{"event": object{"chosen_options": []any{"OK"}}}))
	expect(t, requests[0]["value"], "orders.csv OK")
}

func TestEmptyAssigneesAskNobody(t *testing.T) {
	ctx := newContext(NewTestContext(TestInputs{}), &client{}, object{})
	requests := record(ctx)
	_, err := ctx.AskHuman(Question{Subject: "Pay?", AssignedUsers: []messages.HITLUser{}})
	expect(t, []any{strings.Contains(fmt.Sprint(err), "names no user"), len(*requests)}, []any{true, 0})
}

func TestTestContext(t *testing.T) {
	ctx := NewTestContext(TestInputs{Params: object{"limit": nil}, XComs: object{"extract": []int{1}},
		Variables: map[string]string{"region": "eu"}, Connections: []Connection{{ID: "db", Type: "postgres"}}})
	limit := new(int)
	expect(t, errors.Join(ctx.Param("limit", &limit), ctx.Push("total", Decimal("1.50"))), nil)
	rows, _, _ := Pull[[]int](ctx, "extract", XComQuery{})
	total, _, _ := Pull[Decimal](ctx, ctx.TaskID, XComQuery{Key: "total"})
	region, _ := ctx.Variable("region")
	db, _ := ctx.Connection("db")
	_, err := ctx.Variable("missing")
	expect(t, []any{limit == nil, rows, total, region, db.Type, IsNotFound(err)},
		[]any{true, []int{1}, Decimal("1.50"), "eu", "postgres", true})
}

func TestResultAboveMaxMapLengthIsStoredWithoutALength(t *testing.T) {
	ctx := NewTestContext(TestInputs{})
	store := ctx.client.exchange
	ctx.client.exchange = func(request object) (fields, error) {
		if request["mapped_length"] != nil {
			return nil, &RequestError{Code: "API_SERVER_ERROR", Detail: object{"reason": "unmappable_return_value_length"}}
		}
		return store(request)
	}
	expect(t, ctx.pushResult(make([]int, 2000)), nil)
	rows, _, _ := Pull[[]int](ctx, ctx.TaskID, XComQuery{})
	expect(t, len(rows), 2000)
}

func TestApprovalAppliesToAnotherSubjectOnlyIfChangesAreAllowed(t *testing.T) {
	for allowsChanges, want := range map[bool]string{true: "Approve", false: ""} {
		ctx := NewTestContext(TestInputs{})
		ctx.answers = []any{object{"subject": "Pay 42?", "event": object{"chosen_options": []any{"Approve"}}}}
		task := NewDag("test").Approval("test", func(*Context) (Question, error) {
			return Question{Subject: "Pay 4200?", AllowChanges: allowsChanges}, nil
		})
		choice, err := task.function(ctx)
		expect(t, []any{choice, err == nil}, []any{want, allowsChanges})
	}
}

func TestTheProgramNeverApprovesAPolicyItself(t *testing.T) {
	_, err := NewDag("test").ApprovalWith("test", ApprovalPolicy{Subject: "Pay?"}).function(NewTestContext(TestInputs{}))
	expect(t, errors.Is(err, ErrFail), true)
}

func TestExpandingOverAMapYieldsPairs(t *testing.T) {
	ctx := NewTestContext(TestInputs{})
	ctx.dag, ctx.MapIndex = NewDag("test"), 1
	echo := Typed(func(_ *Context, args struct{ Entry []any }) ([]any, error) { return args.Entry, nil })
	entry, err := ctx.dag.Task("test", echo).Expand("entry", map[string]string{"b": "y", "a": "x"}).function(ctx)
	expect(t, []any{entry, err}, []any{[]any{"b", "y"}, nil})
}

func TestJoinedErrorsNeverHideAFailure(t *testing.T) {
	broken := errors.New("the disk is full")
	for want, errs := range map[string][]error{
		"skipped": {
			fmt.Errorf("loading: %w", Skip("empty")), errors.Join(Skip("empty"), nil),
			fmt.Errorf("%w: %w", Skip("empty"), broken), fmt.Errorf("%w: %w", broken, Skip("empty")),
		},
		"failed": {
			errors.Join(broken, Skip("empty")), errors.Join(Skip("empty"), broken), errors.Join(Skip("empty"), Fail("no")),
			errors.Join(Reschedule(now()), broken), fmt.Errorf("%w: %w", Skip("empty"), Fail("no")),
			fmt.Errorf("%w: %w", broken, broken), fmt.Errorf("loading: %w", errors.Join(Skip("empty"), broken)),
		},
	} {
		for _, err := range errs {
			captureLogs(t)
			message := New().Task("test", "test", returns(nil, err)).execute(NewTestContext(TestInputs{}))
			expect(t, message.(messages.TaskState).State, want)
		}
	}
}

func TestTypedWithDefaults(t *testing.T) {
	type args struct {
		DryRun bool
		Limit  int
	}
	function := TypedWithDefaults(func(_ *Context, given args) (args, error) { return given, nil }, args{Limit: 5})
	result, err := function(NewTestContext(TestInputs{}))
	expect(t, []any{result, err}, []any{args{Limit: 5}, nil})
	_, err = function(NewTestContext(TestInputs{Arguments: object{"limit": nil}}))
	expect(t, strings.Contains(fmt.Sprint(err), "Limit"), true)
}

func TestPullRefusesNullForAString(t *testing.T) {
	type row struct{ Note string }
	ctx := NewTestContext(TestInputs{XComs: object{"up": object{"note": nil}}})
	_, _, err := Pull[row](ctx, "up", XComQuery{})
	expect(t, err != nil, true)
}

func TestExactKeyWinsInEachRecord(t *testing.T) {
	type row struct {
		ID int `json:"id"`
	}
	ctx := NewTestContext(TestInputs{XComs: object{"up": json.RawMessage(`[{"_id":7},{"id":1,"id_":8,"_id":9},{"id_":2}]`),
		"late": json.RawMessage(`[{"id_":7},{"id":1,"id_":8}]`)}})
	rows, _, _ := Pull[[]row](ctx, "up", XComQuery{})
	late, _, _ := Pull[[]row](ctx, "late", XComQuery{})
	expect(t, append(rows, late...), []row{{7}, {1}, {2}, {7}, {1}})
}

func TestConnectionExtra(t *testing.T) {
	text, extra := `{"sslmode": "require"}`, map[string]string{}
	expect(t, errors.Join((&Connection{}).ExtraInto(&extra), (&Connection{Extra: &text}).ExtraInto(&extra)), nil)
	expect(t, extra, map[string]string{"sslmode": "require"})
}

func TestFailureIsLoggedOnce(t *testing.T) {
	for _, retry := range []bool{false, true} {
		output, ctx := captureLogs(t), NewTestContext(TestInputs{})
		ctx.ShouldRetry = retry
		err := &RequestError{Request: "GetConnection", Code: "CONNECTION_NOT_FOUND", Detail: object{"conn_id": "db"}}
		New().Task("test", "test", returns(nil, err)).execute(ctx)
		record := parseRecord(t, output) // fails for more than one record
		expect(t, record["level"], "error")
		expect(t, strings.HasSuffix(record["event"].(string), `CONNECTION_NOT_FOUND {"conn_id":"db"}`), true)
	}
}

func TestRawValueKeepsAPythonClass(t *testing.T) {
	order := object{"__classname__": "shop.Order", "__version__": int64(0), "__data__": object{"amount": int64(420)}}
	ctx := NewTestContext(TestInputs{XComs: object{"up": order}, Arguments: object{"order": order}})
	pulled, _, _ := Pull[RawValue](ctx, "up", XComQuery{})
	bound, _ := Typed(func(_ *Context, args struct{ Order RawValue }) (RawValue, error) { return args.Order, nil })(ctx)
	stored, err := codec.Normalize([]any{pulled, bound})
	expect(t, []any{stored, err}, []any{[]any{order, order}, nil})
}

func TestConnectionURL(t *testing.T) {
	port := int64(8443)
	for host, want := range map[string]string{"db.example": "my-db://db.example:8443", "::1": "my-db://[::1]:8443",
		"https://api.example/v1": "https://api.example:8443/v1"} {
		expect(t, (&Connection{Type: "my_db", Host: &host, Port: &port}).URL().String(), want)
	}
}

func TestMaskSecret(t *testing.T) {
	ctx := NewTestContext(TestInputs{})
	requests := record(ctx)
	expect(t, ctx.MaskSecret("hunter2"), nil)
	expect(t, []any{(*requests)[0]["type"], (*requests)[0]["value"]}, []any{"MaskSecret", "hunter2"})
}

func TestRunDates(t *testing.T) {
	day := func(n int) time.Time { return time.Date(2027, 1, n, 0, 0, 0, 0, time.UTC) }
	run := object{"logical_date": day(1), "data_interval_start": day(2), "data_interval_end": day(3), "run_after": day(4)}
	unscheduled := NewTestContext(TestInputs{})
	_, _, hasInterval := unscheduled.DataInterval()
	_, hasDate := unscheduled.LogicalDate()
	expect(t, []bool{hasInterval, hasDate}, []bool{false, false})

	ctx := newContext(unscheduled, nil, object{"ti_context": object{"dag_run": run}})
	date, hasDate := ctx.LogicalDate()
	start, end, hasInterval := ctx.DataInterval()
	expect(t, []any{date, start, end, ctx.RunAfter(), hasDate, hasInterval}, []any{day(1), day(2), day(3), day(4), true, true})
}

func TestSentinelErrorsSelectTheirOutcome(t *testing.T) {
	for want, err := range map[string]error{"skipped": ErrSkip, "failed": fmt.Errorf("declined: %w", ErrFail)} {
		ctx := NewTestContext(TestInputs{})
		ctx.ShouldRetry = true
		returning := New().Task("test", "test", returns(nil, err))
		deciding := New().Task("test", "test", returns(nil, errors.New("the disk is full")))
		deciding.RetryPolicy("test", "test", func(error, *Context) error { return err })
		for _, tasks := range []*Tasks{returning, deciding} {
			message, _ := tasks.execute(ctx).(messages.TaskState)
			expect(t, message.State, want)
		}
	}
}

func TestArgumentsWithoutAFieldArriveInTheEmbeddedMap(t *testing.T) {
	type arguments struct {
		Region string
		Limits map[string]int `json:",embed"`
	}
	defaults := arguments{Limits: map[string]int{"days": 1, "rows": 2}}
	function := TypedWithDefaults(func(_ *Context, given arguments) (arguments, error) { return given, nil }, defaults)
	got, err := function(NewTestContext(TestInputs{Arguments: map[string]any{"region": "eu", "rows": 5, "files": 3}}))
	expect(t, err, nil)
	expect(t, got, arguments{"eu", map[string]int{"days": 1, "rows": 5, "files": 3}})
	expect(t, defaults.Limits, map[string]int{"days": 1, "rows": 2})
	_, err = function(NewTestContext(TestInputs{Arguments: map[string]any{"rows": "many"}}))
	expect(t, err != nil && strings.Contains(err.Error(), "rows"), true)
}

func TestPullReadsASliceOfResults(t *testing.T) {
	ctx := NewTestContext(TestInputs{})
	ctx.client.exchange = func(object) (fields, error) {
		data, _ := codec.Append(nil, object{"type": "XComSequenceSliceResult", "root": []int{4, 9}})
		reply, _, err := codec.Split(data)
		return reply, err
	}
	raw, err := ctx.pullResult("square")
	expect(t, err, nil)
	var got []int
	expect(t, raw.Decode(&got, codec.Exact), nil)
	expect(t, got, []int{4, 9})
}

func TestAQuestionCanHaveSeveralChoices(t *testing.T) {
	ctx := newContext(NewTestContext(TestInputs{}), &client{}, object{})
	requests := record(ctx)
	_, _ = ctx.AskHuman(Question{Subject: "Where?", Options: []string{"eu", "us"}, Multiple: true})
	expect(t, (*requests)[0]["multiple"], true)
}

func TestAnAnswerHasItsUserAndTime(t *testing.T) {
	at := time.Unix(1_800_000_000, 0).UTC()
	stored, _ := codec.Normalize(DateTime{Time: at})
	event := object{"responded_by_user": object{"id": "7", "name": "ada"}, "responded_at": stored}
	answer, err := parseAnswer(Question{}, form{}, event)
	expect(t, []any{answer.ByID, answer.By, answer.At.Equal(at), err}, []any{"7", "ada", true, nil})
}

func TestXComsOfAnotherRun(t *testing.T) {
	ctx := NewTestContext(TestInputs{})
	requests := record(ctx)
	query := XComQuery{DagID: "sales", RunID: "monday", IncludePriorDates: true}
	_, _, _ = Pull[int](ctx, "total", query)
	_, _ = PullAllFrom[int](ctx, "total", query)
	expect(t, len(*requests), 2)
	for _, request := range *requests {
		expect(t, []any{request["dag_id"], request["run_id"], request["include_prior_dates"]}, []any{"sales", "monday", true})
	}
}

func TestAFunctionCanReturnOnlyAnError(t *testing.T) {
	failure := errors.New("the ledger is closed")
	for _, function := range []Function{
		Action(func(*Context) error { return failure }),
		TypedAction(func(*Context, struct{}) error { return failure }),
	} {
		result, err := function(NewTestContext(TestInputs{}))
		expect(t, []any{result, err}, []any{nil, failure})
	}
}
