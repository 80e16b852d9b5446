package main

import (
	"time"

	handoff "airflowhandoff"
	"airflowhandoff/messages"
)

// instruction has the keys of every instruction of the task probe.
type instruction struct {
	Do                   string
	TaskID, ConnID       string
	Name, Key            string
	MapIndex             int64
	Value, Extra         any
	Message, Who         string
	Rows                 int64
	ExpiresAt            int64
	After, Before, Limit int64
	Ascending            bool
	Subject, Body        string
	Options, Defaults    []string
	AssignedUsers        []messages.HITLUser
	Params               map[string]any
	Timeout              int64
}

func probe(ctx *handoff.Context) (any, error) {
	in, _, err := handoff.Pull[instruction](ctx, "instruction", handoff.XComQuery{})
	if err != nil {
		return nil, err
	}
	asset := handoff.AssetRef{Name: in.Name}
	var result any
	switch in.Do {
	case "run_dates":
		result = readRunDates(ctx)
	case "conf":
		err = ctx.Conf(&result)
	case "pull":
		result, _, err = handoff.Pull[any](ctx, in.TaskID, handoff.XComQuery{Key: in.Key, MapIndex: &in.MapIndex})
	case "pull_all":
		result, err = handoff.PullAll[any](ctx, in.TaskID, in.Key)
	case "connection_extra":
		result, err = readExtra(ctx, in.ConnID)
	case "log":
		handoff.Logger("conformance.probe").Info(in.Message, "who", in.Who, "rows", in.Rows)
	case "task_store_set":
		err = ctx.State().SetUntil(in.Key, in.Value, time.UnixMilli(in.ExpiresAt))
	case "task_store_get":
		_, err = ctx.State().Get(in.Key, &result)
	case "asset_store_set":
		err = ctx.AssetState(asset).Set(in.Key, in.Value)
	case "asset_store_get":
		_, err = ctx.AssetState(asset).Get(in.Key, &result)
	case "emit":
		err = ctx.Emit(asset, handoff.AssetEvent{Extra: in.Extra})
	case "events":
		result, err = readEvents(ctx, asset, in)
	case "ask":
		result, err = askQuestion(ctx, in)
	default: // a Question has one choice, so ask_multiple is unknown too
		return "unknown", nil
	}
	return map[string]any{"result": result}, err
}

func readRunDates(ctx *handoff.Context) []any {
	dates := []any{nil, nil, nil, ctx.RunAfter().UnixMilli()}
	if date, ok := ctx.LogicalDate(); ok {
		dates[0] = date.UnixMilli()
	}
	if start, end, ok := ctx.DataInterval(); ok {
		dates[1] = start.UnixMilli()
		dates[2] = end.UnixMilli()
	}
	return dates
}

func readExtra(ctx *handoff.Context, id string) (extra any, err error) {
	connection, err := ctx.Connection(id)
	if err == nil {
		err = connection.ExtraInto(&extra)
	}
	return extra, err
}

func readEvents(ctx *handoff.Context, asset handoff.AssetRef, in instruction) ([]any, error) {
	events, err := ctx.AssetEvents(asset, handoff.EventQuery{After: time.UnixMilli(in.After),
		Before: time.UnixMilli(in.Before), Limit: in.Limit, NewestFirst: !in.Ascending})
	rows := []any{}
	for _, event := range events {
		rows = append(rows, []any{event.Timestamp.UnixMilli(), event.Extra})
	}
	return rows, err
}

func askQuestion(ctx *handoff.Context, in instruction) ([]any, error) {
	answer, err := ctx.AskHuman(handoff.Question{Subject: in.Subject, Body: in.Body, Options: in.Options,
		Defaults: in.Defaults, AssignedUsers: in.AssignedUsers, Params: in.Params,
		Timeout: time.Duration(in.Timeout) * time.Second})
	return []any{answer.Options, answer.Params}, err
}
