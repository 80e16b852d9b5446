package airflowhandoff

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"airflowhandoff/internal/codec"
	"airflowhandoff/messages"
)

// TestRun is the outcome of [RunTest].
type TestRun[R any] struct {
	Result  R
	Err     error                              // the function's, or a mistake in the answers
	Asked   []messages.CreateHITLDetailPayload // the questions, in order
	Context *Context                           // for reading what the function has written
}

// RunTest calls a task function in a unit test, and gives the answers to its questions, in order.
//
// As in a real run, the function starts again after each answer. An answer's Params default to the form's initial
// values, By to the first assignee, and At to now. An answer with TimedOut lets the question time out. It is an error if an answer
// is missing or unused, or has an option, field or user that the question does not. Schemas are not checked.
func RunTest[R any](inputs TestInputs, function func(*Context) (R, error), answers ...Answer) TestRun[R] {
	run := TestRun[R]{Context: NewTestContext(inputs)}
	first := *run.Context
	exchange := first.client.exchange
	first.client.exchange = func(request object) (fields, error) {
		if request["type"] != "CreateHITLDetailPayload" {
			return exchange(request)
		}
		var question messages.CreateHITLDetailPayload
		err := convert(request, &question, codec.Exact)
		run.Asked = append(run.Asked, question)
		return nil, err
	}
	for count := 0; ; count++ {
		if run.Result, run.Err = function(run.Context); run.Err == nil {
			run.Err = run.Context.checkReplayComplete()
		} else {
			run.Err = run.Context.checkEarlyOutcome(run.Err)
		}
		wait, isWaiting := findAwaitedInput(run.Err)
		if !isWaiting {
			if run.Err == nil && count < len(answers) {
				run.Err = fmt.Errorf("the test has %d answers, but the function asked %d questions", len(answers), count)
			}
			return run
		}
		question := run.Asked[len(run.Asked)-1]
		if count == len(answers) {
			run.Err = fmt.Errorf("the test has no answer for the question %q, with the options %q", question.Subject,
				question.Options)
			return run
		}
		resumed, err := resumeTestContext(first, wait, question, answers[count])
		if err != nil {
			run.Err = fmt.Errorf("the answer to %q is not accepted: %w", question.Subject, err)
			return run
		}
		run.Context = resumed
	}
}

func findAwaitedInput(err error) (wait messages.AwaitInputTask, isWaiting bool) {
	if selected := findOutcome(err); selected != nil {
		wait, isWaiting = selected.suspend.(messages.AwaitInputTask)
	}
	return wait, isWaiting
}

// resumeTestContext returns the context of the process that starts after an answer.
func resumeTestContext(ctx Context, wait messages.AwaitInputTask, question messages.CreateHITLDetailPayload,
	answer Answer) (*Context, error) {
	event, err := buildTestEvent(wait, question, answer)
	if err != nil {
		return nil, err
	}
	ctx.tiContext.NextMethod = wait.NextMethod
	if ctx.tiContext.NextKwargs, err = codec.Normalize(merge(wait.NextKwargs, object{"event": event})); err != nil {
		return nil, err
	}
	ctx.effects = &effects{}
	ctx.replay = &replay{answers: readAnswers(ctx.tiContext)}
	return &ctx, nil
}

func buildTestEvent(wait messages.AwaitInputTask, question messages.CreateHITLDetailPayload, answer Answer) (object, error) {
	values := object{}
	for name, field := range question.Params {
		values[name] = field.(object)["value"]
	}
	if answer.TimedOut {
		if wait.Timeout == "" {
			return nil, fmt.Errorf("the question has no Timeout")
		}
		if len(question.Defaults) == 0 {
			return object{"error": "The response timeout expired without an answer.", "error_type": "timeout"}, nil
		}
		return object{"chosen_options": question.Defaults, "params_input": values, "timedout": true}, nil
	}
	isUnknown := func(option string) bool { return !slices.Contains(question.Options, option) }
	if len(answer.Options) == 0 || slices.ContainsFunc(answer.Options, isUnknown) {
		return nil, fmt.Errorf("got %q, but the options are %q", answer.Options, question.Options)
	}
	if len(answer.Options) > 1 && (question.Multiple == nil || !*question.Multiple) {
		return nil, fmt.Errorf("got %q, but the question allows only one option", answer.Options)
	}
	entered, err := buildForm(answer.Params)
	if err != nil {
		return nil, err
	}
	for name, field := range entered.fields {
		if _, exists := values[name]; !exists {
			return nil, fmt.Errorf("the form has no field %q", name)
		}
		values[name] = field.(object)["value"]
	}
	user, err := findTestUser(question.AssignedUsers, cmp.Or(answer.ByID, answer.By))
	return object{"chosen_options": answer.Options, "params_input": values, "responded_at": cmp.Or(answer.At, time.Now()),
		"responded_by_user": object{"id": user.ID, "name": user.Name}}, err
}

func findTestUser(assignees []messages.HITLUser, name string) (messages.HITLUser, error) {
	for _, user := range assignees {
		if name == "" || name == user.ID || name == user.Name {
			return user, nil
		}
	}
	if len(assignees) > 0 {
		return messages.HITLUser{}, fmt.Errorf("%q is not an assignee", name)
	}
	name = cmp.Or(name, "somebody")
	return messages.HITLUser{ID: name, Name: name}, nil
}
