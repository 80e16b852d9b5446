package airflowhandoff

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"
	"uuid"
)

func doNothing(*Context) (any, error) { return nil, nil }

func toJSON(value any) string {
	text, _ := json.Marshal(value)
	return string(text)
}

func TestATaskInsideAValueIsAnImportError(t *testing.T) {
	dag := NewDag("test")
	eu := dag.Task("eu", doNothing)
	values := []any{[]*DagTask{eu}, object{"parts": []any{eu}}, struct{ Part *DagTask }{eu}, []DagTask{*eu}}
	for n, value := range values {
		dag.Task(fmt.Sprint("sum", n), doNothing).Arg("parts", value)
	}
	dag.Task("each", doNothing).Expand("part", []*DagTask{eu})
	expect(t, strings.Count(strings.Join(dag.problems, " "), "the task eu cannot be part of a value"), len(values)+1)
}

func TestADurationArgumentNeedsAUnit(t *testing.T) {
	type args struct{ Wait time.Duration }
	wait := Typed(func(_ *Context, given args) (time.Duration, error) { return given.Wait, nil })
	for _, value := range []any{"PT90S", "PT1M30S", "PT9e+01S", TimeDelta{Duration: 90 * time.Second}} {
		got, err := wait(NewTestContext(TestInputs{Arguments: object{"wait": value}}))
		expect(t, []any{got, err}, []any{90 * time.Second, nil})
	}
	for _, value := range []any{90, 90.0, "90", "P", "P1M", "P999Y"} {
		_, err := wait(NewTestContext(TestInputs{Arguments: object{"wait": value}}))
		expect(t, strings.Contains(fmt.Sprint(err), "PT90S"), true)
	}
	got, err := wait(NewTestContext(TestInputs{Arguments: object{"wait": 90 * time.Second}}))
	expect(t, []any{got, err}, []any{90 * time.Second, nil})
}

func TestADurationInAnXComIsStillNanoseconds(t *testing.T) {
	got, _, err := Pull[time.Duration](NewTestContext(TestInputs{XComs: object{"up": time.Second}}), "up", XComQuery{})
	expect(t, []any{got, err}, []any{time.Second, nil})
}

func TestANativeDagPassesADurationWithItsUnit(t *testing.T) {
	type limits struct{ Waits map[string][]time.Duration }
	task := NewDag("test").Task("test", doNothing).Arg("limits", &limits{map[string][]time.Duration{"eu": {time.Minute}}})
	ctx := NewTestContext(TestInputs{})
	ctx.tiContext.ArgBindings = task.bindings
	got, err := Typed(func(_ *Context, args struct{ Limits limits }) (any, error) { return args.Limits.Waits["eu"], nil })(ctx)
	expect(t, []any{got, err}, []any{[]time.Duration{time.Minute}, nil})
}

func TestAFunctionWithoutArgumentsRefusesAValue(t *testing.T) {
	_, err := Returning(doNothing)(NewTestContext(TestInputs{Arguments: object{"dry_run": true}}))
	expect(t, strings.Contains(fmt.Sprint(err), "takes no arguments, got dry_run"), true)
}

func TestAPlainFunctionThatIgnoresAValueFails(t *testing.T) {
	err := callFunction(doNothing, NewTestContext(TestInputs{Arguments: object{"dry_run": true}}))
	expect(t, strings.Contains(fmt.Sprint(err), "without its arguments (dry_run)"), true)
}

func TestParamsAreTextWithAFormat(t *testing.T) {
	ctx := NewTestContext(TestInputs{})
	ctx.dag = NewDag("test").Param("fee", Decimal("1.50")).Param("wait", time.Minute).Param("pause", time.Second)
	declared := toJSON(ctx.dag.params)
	for _, part := range []string{`"default":"1.50"`, `"format":"decimal"`, `"default":"PT60S"`, `"format":"duration"`} {
		expect(t, []any{part, strings.Contains(declared, part)}, []any{part, true})
	}
	ctx.tiContext.DagRun.Conf = object{"fee": "2.25", "wait": "PT2M"}
	var fee float64
	var wait, pause time.Duration
	errs := []any{ctx.Param("fee", &fee), ctx.Param("wait", &wait), ctx.Param("pause", &pause)}
	expect(t, []any{fee, wait, pause, errs}, []any{2.25, 2 * time.Minute, time.Second, []any{nil, nil, nil}})
}

func TestThePolicyOfAnApprovalHasTextForADecimal(t *testing.T) {
	arguments, _ := ApprovalPolicy{Params: map[string]map[string]any{"fee": {"default": Decimal("1.50")}}}.arguments()
	expect(t, toJSON(arguments["params"]), `{"fee":{"default":"1.50","format":"decimal","type":["string","number"]}}`)
}

func TestAFieldHasASchemaAndATypedAnswer(t *testing.T) {
	form, _ := buildForm(object{"count": Field{Value: 1, Description: "How many", Schema: object{"minimum": 0}}, "fee": Decimal("1.50"),
		"at": time.Unix(0, 0)})
	expect(t, strings.Contains(toJSON(form.fields["at"]), "date-time"), true)
	expect(t, toJSON(form.fields["count"]), `{"description":"How many","schema":{"minimum":0},"value":1}`)
	answer, _ := parseAnswer(Question{}, form, object{"params_input": object{"count": 2.0, "fee": "2.10"}})
	var count int
	err := answer.Field("count", &count)
	expect(t, []any{count, err, answer.Params["fee"]}, []any{2, nil, Decimal("2.10")})
	expect(t, []bool{answer.Field("fee", &count) != nil, answer.Field("other", &count) != nil}, []bool{true, true})
}

func TestAFormOfAnEarlierReleaseHasNanoseconds(t *testing.T) {
	ctx := NewTestContext(TestInputs{})
	entered := object{"wait": int64(7e9), "waits": []any{int64(90e9)}, "pause": int64(3), "count": 2.5}
	ctx.answers = []any{object{"subject": "Delay?", "event": object{"params_input": entered}}}
	answer, err := ctx.AskHuman(Question{Subject: "Delay?", Params: object{"wait": 5 * time.Second,
		"waits": []time.Duration{time.Second}, "pause": TimeDelta{}, "count": 1}})
	var wait, pause time.Duration
	var waits []time.Duration
	errs := []any{err, answer.Field("wait", &wait), answer.Field("waits", &waits), answer.Field("pause", &pause)}
	expect(t, errs, []any{nil, nil, nil, nil})
	expect(t, []any{wait, waits, pause, answer.Params["count"]}, []any{7 * time.Second, []time.Duration{90 * time.Second}, 3 * time.Second, 2.5})
}

func TestAStandardUUIDHasItsFormat(t *testing.T) {
	form, _ := buildForm(object{"id": uuid.Nil()})
	expect(t, toJSON(form.fields["id"].(object)["schema"]), `{"format":"uuid","type":"string"}`)
}
