package airflowhandoff

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"strings"

	"airflowhandoff/internal/codec"
	"airflowhandoff/messages"
)

const returnValueKey = "return_value"

// XComQuery selects an XCom of another task. The zero value selects its return value.
type XComQuery struct {
	Key      string // defaults to return_value
	MapIndex *int64 // selects an instance of a mapped task
	DagID    string // defaults to this Dag
	RunID    string // defaults to this run

	IncludePriorDates bool // also searches earlier runs, latest first
}

// Pull returns an XCom of a task as a T. found is false if the XCom does not exist.
//
// For a mapped task, use [PullAll]. Pull returns a list only if several instances have a result.
func Pull[T any](ctx *Context, taskID string, query XComQuery) (value T, found bool, err error) {
	raw, err := ctx.pull(taskID, query)
	if err != nil || raw.IsNil() {
		return value, false, err
	}
	if err := raw.Decode(&value, codec.Exact); err != nil {
		if query.MapIndex == nil && fitsOneItem(raw, &value) {
			err = fmt.Errorf("%w (if the task is mapped, use PullAll, which always returns a list)", err)
		}
		return value, false, fmt.Errorf("cannot read XCom %q of task %q: %w", cmp.Or(query.Key, returnValueKey), taskID, err)
	}
	return value, true, nil
}

// PullAll returns the XComs of all instances of a mapped task in this Dag run, ordered by map index. The result is
// a list even if there is one XCom or none. An empty key selects the return values.
func PullAll[T any](ctx *Context, taskID, key string) ([]T, error) {
	return PullAllFrom[T](ctx, taskID, XComQuery{Key: key})
}

// PullAllFrom is like [PullAll], but can also read another run. The query must not have a MapIndex.
func PullAllFrom[T any](ctx *Context, taskID string, query XComQuery) ([]T, error) {
	if query.MapIndex != nil {
		return nil, errors.New("PullAllFrom reads all instances; to read one by its MapIndex, use Pull")
	}
	key := cmp.Or(query.Key, returnValueKey)
	raw, err := ctx.pullAll(taskID, query)
	if err != nil {
		return nil, err
	}
	var values []T
	if err := raw.Decode(&values, codec.Exact); err != nil {
		return nil, fmt.Errorf("cannot read the XComs %q of task %q: %w", key, taskID, err)
	}
	return values, nil
}

func (c *Context) pullAll(taskID string, query XComQuery) (codec.Raw, error) {
	reply, err := c.send(messages.GetXComSequenceSlice{DagID: cmp.Or(query.DagID, c.DagID), RunID: cmp.Or(query.RunID, c.RunID),
		TaskID: taskID, Key: cmp.Or(query.Key, returnValueKey), IncludePriorDates: query.IncludePriorDates})
	return reply["root"], err
}

// fitsOneItem reports whether into points to a slice whose item type can hold the value.
func fitsOneItem(raw codec.Raw, into any) bool {
	target := reflect.Indirect(reflect.ValueOf(into))
	return target.Kind() == reflect.Slice && raw.Decode(reflect.New(target.Type().Elem()).Interface(), codec.Exact) == nil
}

func (c *Context) pull(taskID string, query XComQuery) (codec.Raw, error) {
	reply, err := c.send(messages.GetXCom{DagID: cmp.Or(query.DagID, c.DagID), RunID: cmp.Or(query.RunID, c.RunID),
		TaskID: taskID, Key: cmp.Or(query.Key, returnValueKey), MapIndex: query.MapIndex,
		IncludePriorDates: query.IncludePriorDates})
	if reply.text("type") == "XComSequenceSliceResult" { // Airflow 3.5's reply for a mapped task
		return reply["root"], err
	}
	return reply["value"], err
}

// pullResult returns a task's return value, or the list of all return values for a mapped task of a native Dag.
func (c *Context) pullResult(taskID string) (codec.Raw, error) {
	if task := c.dag.findTask(taskID); task != nil && task.expanded != nil {
		return c.pullAll(taskID, XComQuery{})
	}
	return c.pull(taskID, XComQuery{})
}

// Push stores a JSON-compatible value as an XCom of this task.
func (c *Context) Push(key string, value any) error {
	return c.push(key, value, nil)
}

func (c *Context) push(key string, value any, length *int64) error {
	_, err := c.send(messages.SetXCom{DagID: c.DagID, RunID: c.RunID, TaskID: c.TaskID, MapIndex: &c.MapIndex,
		Key: key, Value: value, MappedLength: length})
	if _, denied := err.(*RequestError); err != nil && !denied {
		return fmt.Errorf("cannot store XCom %q: %w", key, err)
	}
	return err
}

func (c *Context) pushResult(value any) error {
	raw, err := codec.Append(nil, value)
	if err != nil {
		return fmt.Errorf("invalid return value: %w", err)
	}
	if raw.IsNil() {
		return nil
	}
	if length, mappable := raw.Len(); mappable && c.MapIndex < 0 {
		// Airflow denies a length above [core] max_map_length. That matters only if a task expands over the value,
		// which the protocol does not reveal, so the value is then stored without a length.
		err := c.push(returnValueKey, raw, &length)
		if err == nil || !strings.Contains(err.Error(), "unmappable_return_value_length") {
			return err
		}
	}
	return c.push(returnValueKey, raw, nil)
}
