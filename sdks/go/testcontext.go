package airflowhandoff

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"airflowhandoff/internal/codec"
)

// TestInputs is the data that a task can read in a unit test. All fields are optional.
type TestInputs struct {
	Context     context.Context // cancel it to simulate SIGTERM
	Params      map[string]any
	Arguments   map[string]any            // for Typed
	XComs       map[string]any            // return values by task ID; for PullAll, a slice of them
	KeyedXComs  map[string]map[string]any // other XComs by task ID and key
	Variables   map[string]string
	Connections []Connection
}

// NewTestContext returns a Context for calling a task function in a unit test, without Airflow.
//
// Values are encoded and decoded as in a real run. XComs, variables and task state that the function writes can be read
// back from the Context. Other operations return an error. The Dag, task and run IDs are "test", and can be changed.
// For a function that asks questions, use [RunTest].
func NewTestContext(inputs TestInputs) *Context {
	store := memoryStore{}
	for task, value := range inputs.XComs {
		store[memoryKey{"XCOM", task, returnValueKey}] = object{"value": value}
	}
	for task, values := range inputs.KeyedXComs {
		for key, value := range values {
			store[memoryKey{"XCOM", task, key}] = object{"value": value}
		}
	}
	for key, value := range inputs.Variables {
		store[memoryKey{"VARIABLE", nil, key}] = object{"value": value}
	}
	for _, c := range inputs.Connections {
		store[memoryKey{"CONNECTION", nil, c.ID}] = object{"conn_type": c.Type, "host": c.Host, "login": c.Login,
			"password": c.Password, "schema": c.Schema, "extra": c.Extra, "port": c.Port}
	}
	ctx := newContext(cmp.Or(inputs.Context, context.Background()), &client{exchange: store.exchange},
		object{"ti": object{"dag_id": "test", "task_id": "test", "run_id": "test", "try_number": int64(1)}})
	ctx.dag = &Dag{defaults: normalizeInputs(inputs.Params)}
	for name, value := range normalizeInputs(inputs.Arguments) {
		ctx.tiContext.ArgBindings = append(ctx.tiContext.ArgBindings, object{"name": name, "kind": "literal", "value": value})
	}
	return ctx
}

// normalizeInputs converts values as a Dag does. One that is invalid fails the function that reads it.
func normalizeInputs(values object) object {
	normalized := merge(values, nil)
	for name, value := range values {
		if plain, err := codec.NormalizeLiteral(value); err == nil {
			normalized[name] = plain
		}
	}
	return normalized
}

type memoryKey struct {
	kind      string
	task, key any
}

// memoryStore replaces the supervisor in unit tests.
type memoryStore map[memoryKey]object

func (m memoryStore) exchange(request object) (fields, error) {
	normalized, err := codec.Normalize(request)
	if err != nil {
		return nil, err
	}
	body, err := m.handle(normalized.(object))
	var reply fields
	if err == nil {
		err = convert(body, &reply, codec.Exact)
	}
	return reply, err
}

func (m memoryStore) handle(request object) (object, error) {
	name := request["type"].(string)
	key := memoryKey{task: request["task_id"], key: cmp.Or(request["key"], request["conn_id"])}
	switch name {
	case "GetXCom", "SetXCom", "DeleteXCom":
		key.kind = "XCOM"
	case "GetXComSequenceSlice":
		key.kind = "XCOM"
		if m[key] == nil {
			return object{"root": []any{}}, nil
		}
		return object{"root": m[key]["value"]}, nil
	case "GetVariable", "PutVariable", "DeleteVariable":
		key.kind = "VARIABLE"
	case "GetTaskStateStore", "SetTaskStateStore", "DeleteTaskStateStore":
		key.kind = "TASK_STORE"
	case "GetConnection":
		key.kind = "CONNECTION"
	case "MaskSecret", "SetRenderedMapIndex", "UpdateDagRunNote":
		return nil, nil
	case "CreateHITLDetailPayload":
		return nil, errors.New("call the function with RunTest, which answers its questions")
	default:
		return nil, fmt.Errorf("the test context does not support %s; use `handoff run` or `handoff test`", name)
	}
	switch name[:3] {
	case "Set", "Put":
		m[key] = object{"value": request["value"]}
	case "Del":
		delete(m, key)
	default:
		if m[key] == nil && key.kind != "XCOM" {
			return nil, &RequestError{Request: name, Code: key.kind + "_NOT_FOUND", Detail: key.key}
		}
	}
	return m[key], nil
}
