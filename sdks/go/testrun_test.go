package airflowhandoff

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"airflowhandoff/messages"
)

func askTwice(starts *int, defaults ...string) func(*Context) (string, error) {
	return func(ctx *Context) (string, error) {
		*starts++
		first, err := ctx.AskHuman(Question{Subject: "Pay?", Options: []string{"Approve", "Reject"}, Defaults: defaults,
			Timeout: time.Hour, Params: object{"amount": 420, "account": "sales"},
			AssignedUsers: []messages.HITLUser{{ID: "1", Name: "ada"}, {ID: "2", Name: "grace"}}})
		if err != nil || first.Choice() == "Reject" {
			return fmt.Sprint("rejected ", first.TimedOut), err
		}
		second, err := ctx.AskHuman(Question{Subject: "Booked?"})
		return fmt.Sprintf("%v %v %s %s", first.Params["amount"], first.Params["account"], first.By, second.By), err
	}
}

func TestFunctionStartsAgainAfterEachAnswer(t *testing.T) {
	starts := 0
	run := RunTest(TestInputs{}, askTwice(&starts),
		Answer{Options: []string{"Approve"}, By: "grace", Params: object{"amount": 400}}, Answer{Options: []string{"OK"}})
	if run.Err != nil || run.Result != "400 sales grace somebody" || starts != 3 {
		t.Fatalf("got %q and %v after %d starts", run.Result, run.Err, starts)
	}
	if len(run.Asked) != 2 || run.Asked[1].Subject != "Booked?" {
		t.Fatalf("asked %v", run.Asked)
	}
}

func TestTimeoutAppliesTheDefaultsOrFails(t *testing.T) {
	run := RunTest(TestInputs{}, askTwice(new(int), "Reject"), Answer{TimedOut: true})
	if run.Err != nil || run.Result != "rejected true" {
		t.Fatalf("got %q and %v", run.Result, run.Err)
	}
	if run = RunTest(TestInputs{}, askTwice(new(int)), Answer{TimedOut: true}); !errors.Is(run.Err, ErrFail) {
		t.Fatalf("got %v", run.Err)
	}
}

func TestMistakeInTheAnswersIsAnError(t *testing.T) {
	approve, reject := []string{"Approve"}, []string{"Reject"}
	for expected, answers := range map[string][]Answer{
		`no answer for the question "Pay?"`: nil,
		`got ["Yes"]`:                       {{Options: []string{"Yes"}}},
		`"eve" is not an assignee`:          {{Options: approve, By: "eve"}},
		`no field "amuont"`:                 {{Options: approve, Params: object{"amuont": 1}}},
		"only one option":                   {{Options: []string{"Approve", "Reject"}}},
		"has no Timeout":                    {{Options: approve}, {TimedOut: true}},
		"2 answers":                         {{Options: reject}, {Options: reject}},
	} {
		if err := RunTest(TestInputs{}, askTwice(new(int)), answers...).Err; err == nil || !strings.Contains(err.Error(), expected) {
			t.Errorf("expected %s, got %v", expected, err)
		}
	}
}

func TestChangedQuestionIsAskedAgain(t *testing.T) {
	starts := 0
	run := RunTest(TestInputs{}, func(ctx *Context) (Answer, error) {
		starts++
		return ctx.AskHuman(Question{Subject: "Pay?", Body: fmt.Sprint(min(starts, 2))})
	}, Answer{Options: []string{"OK"}}, Answer{Options: []string{"OK"}})
	if run.Err != nil || !strings.Contains(run.Asked[1].Body, "Asked again") {
		t.Fatalf("got %v after %v", run.Err, run.Asked)
	}
}

func TestAnswerHasSeveralOptionsAndItsTime(t *testing.T) {
	given := Answer{Options: []string{"eu", "us"}, ByID: "ada", At: time.Date(2027, 1, 4, 9, 0, 0, 0, time.UTC)}
	run := RunTest(TestInputs{}, func(ctx *Context) (Answer, error) {
		return ctx.AskHuman(Question{Subject: "Where?", Options: []string{"eu", "us"}, Multiple: true})
	}, given)
	if got := run.Result; run.Err != nil || len(got.Options) != 2 || got.ByID != "ada" || !got.At.Equal(given.At) {
		t.Fatalf("got %v and %v", got, run.Err)
	}
}
