package airflowhandoff

import (
	"cmp"
	"fmt"
	"strings"

	"airflowhandoff/internal/codec"
	"airflowhandoff/messages"
)

const returnValueKey = "return_value"

// XComQuery selects an XCom of another task. The zero value selects its return value.
type XComQuery struct {
	Key      string // defaults to return_value
	MapIndex *int64 // selects an instance of a mapped task
}

// Pull returns an XCom of a task in this Dag run as a T. found is false if the XCom does not exist.
//
// For a mapped task with several instances, the value is a list, as with xcom_pull in Python.
func Pull[T any](ctx *Context, taskID string, query XComQuery) (value T, found bool, err error) {
	found, err = ctx.pullInto(taskID, query, &value, codec.Exact)
	return value, found, err
}

func (c *Context) pull(taskID string, query XComQuery) (codec.Raw, error) {
	reply, err := c.send(messages.GetXCom{DagID: c.DagID, RunID: c.RunID, TaskID: taskID,
		Key: cmp.Or(query.Key, returnValueKey), MapIndex: query.MapIndex})
	return reply["value"], err
}

func (c *Context) pullInto(taskID string, query XComQuery, into any, mode codec.Mode) (bool, error) {
	raw, err := c.pull(taskID, query)
	if err != nil || raw.IsNil() {
		return false, err
	}
	if err := raw.Decode(into, mode); err != nil {
		return false, fmt.Errorf("cannot read XCom %q of task %q: %w", cmp.Or(query.Key, returnValueKey), taskID, err)
	}
	return true, nil
}

// resultOf returns a task's return value, or the list of all return values for a mapped task of a native Dag.
func (c *Context) resultOf(taskID string) (codec.Raw, error) {
	if task := c.dag.find(taskID); task != nil && task.expanded != nil {
		reply, err := c.send(messages.GetXComSequenceSlice{Key: returnValueKey, DagID: c.DagID, RunID: c.RunID,
			TaskID: taskID})
		return reply["root"], err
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
