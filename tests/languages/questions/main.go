// Asks the questions in the XCom of "script", and pushes the bodies for which it gets an answer.
package main

import (
	"errors"
	"os"
	"time"

	handoff "airflowhandoff"
	"airflowhandoff/messages"
)

type Script struct {
	Strict    *bool
	Ending    any
	Catches   bool
	Questions []struct {
		Subject, Body, Description string
		Options, Users             []string
		Value                      int
	}
}

func askQuestions(ctx *handoff.Context) (any, error) {
	script, _, err := handoff.Pull[Script](ctx, "script", handoff.XComQuery{})
	if err != nil {
		return nil, err
	}
	for _, item := range script.Questions {
		question := handoff.Question{Subject: item.Subject, Body: item.Body, Options: item.Options,
			Params: map[string]any{"value": handoff.Field{Value: item.Value, Description: item.Description}}, Defaults: []string{"Approve"}}
		for _, name := range item.Users {
			question.AssignedUsers = append(question.AssignedUsers, messages.HITLUser{ID: name, Name: name})
		}
		if script.Strict != nil {
			question.Strict = *script.Strict
			question.AllowChanges = !*script.Strict
		}
		_, err := ctx.AskHuman(question)
		if script.Catches && errors.Is(err, handoff.ErrFail) {
			continue
		}
		if err != nil {
			return nil, err
		}
		if err := ctx.Push("used", item.Body); err != nil {
			return nil, err
		}
	}
	switch script.Ending {
	case "skip":
		return nil, handoff.Skip("nothing to pay")
	case "reschedule":
		return nil, handoff.Reschedule(time.Now().Add(time.Minute))
	}
	return nil, nil
}

func runTool(ctx *handoff.Context, name string) error {
	question := handoff.Question{Subject: "Allow " + name + "?", Options: []string{"Yes", "No"}}
	answer, err := ctx.AskHuman(question)
	if err != nil || answer.Options[0] != "Yes" {
		return err
	}
	return ctx.Push("used", name)
}

func raceTools(ctx *handoff.Context) (any, error) {
	results := make(chan error)
	for _, name := range []string{"delete", "read"} {
		go func() { results <- runTool(ctx, name) }()
	}
	return nil, errors.Join(<-results, <-results)
}

func forgetQuestion(ctx *handoff.Context) (any, error) {
	_ = runTool(ctx, "read")
	return nil, nil
}

func main() {
	os.Exit(handoff.New().
		Task("questions", "ask", askQuestions).
		Task("questions", "race", raceTools).
		Task("questions", "forget", forgetQuestion).
		Run())
}
