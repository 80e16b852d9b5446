// Builds the Dags that are described on standard input, for the comparison with Airflow's Python SDK.
package main

import (
	"encoding/json"
	"os"
	"reflect"
	"strings"
	"time"

	handoff "airflowhandoff"
)

type task struct {
	ID                     string
	Group, Inlets, Outlets []string
	Branch                 bool
	After, Setups          []int
	Options                map[string]any
	Args                   []struct {
		Name   string
		Expand bool
		Task   *int
		Value  any
	}
}

type description struct {
	ID, Timezone string
	Schedule     any
	Options      map[string]any
	Tasks        []task
	Params       []struct {
		Name    string
		Default any
		Schema  map[string]any
	}
}

// set calls the setter of each option. It returns false for a date that Go itself cannot represent.
func set(owner any, options map[string]any, timezone string) bool {
	zone, err := time.LoadLocation(timezone)
	if err != nil {
		zone = time.UTC
	}
	for name, value := range options {
		var method reflect.Value
		for n := range reflect.TypeOf(owner).NumMethod() {
			if strings.EqualFold(reflect.TypeOf(owner).Method(n).Name, strings.ReplaceAll(name, "_", "")) {
				method = reflect.ValueOf(owner).Method(n)
			}
		}
		argument := reflect.New(method.Type().In(0))
		switch target := argument.Interface().(type) {
		case *time.Duration:
			*target = time.Duration(value.(float64) * 1e9)
		case *time.Time:
			layout := time.RFC3339[:len(value.(string))]
			if *target, err = time.ParseInLocation(layout, value.(string), zone); err != nil {
				return false
			}
		default:
			text, _ := json.Marshal(value)
			_ = json.Unmarshal(text, target)
		}
		if method.Type().IsVariadic() {
			method.CallSlice([]reflect.Value{argument.Elem()})
		} else {
			method.Call([]reflect.Value{argument.Elem()})
		}
	}
	return true
}

func nothing(*handoff.Context) (any, error) { return nil, nil }

func addTask(dag *handoff.Dag, spec task, earlier []*handoff.DagTask) *handoff.DagTask {
	add, group := dag.Task, dag.Group
	if spec.Branch {
		add = dag.Branch
	}
	for _, id := range spec.Group {
		inner := group(id)
		add, group = inner.Task, inner.Group
	}
	task := add(spec.ID, nothing)
	set(task, spec.Options, "")
	for _, arg := range spec.Args {
		if arg.Task != nil {
			arg.Value = earlier[*arg.Task]
		}
		if arg.Expand {
			task.Expand(arg.Name, arg.Value)
		} else {
			task.Arg(arg.Name, arg.Value)
		}
	}
	for _, asset := range spec.Inlets {
		task.Inlet(handoff.Asset(asset))
	}
	for _, asset := range spec.Outlets {
		task.Outlet(handoff.Asset(asset))
	}
	for _, n := range spec.Setups {
		task.AsTeardown(earlier[n])
	}
	return task
}

func build(spec description) *handoff.Dag {
	dag := handoff.NewDag(spec.ID)
	switch schedule := spec.Schedule.(type) {
	case string:
		dag.Schedule(schedule)
	case float64:
		dag.ScheduleEvery(time.Duration(schedule * 1e9))
	case []any:
		var assets []handoff.Asset
		for _, name := range schedule {
			assets = append(assets, handoff.Asset(name.(string)))
		}
		dag.ScheduleAssets(assets...)
	}
	if !set(dag.Timezone(spec.Timezone), spec.Options, spec.Timezone) {
		dag.Task("invalid date", nothing)
	}
	for _, param := range spec.Params {
		dag.ParamWith(param.Name, param.Default, param.Schema)
	}
	var tasks []*handoff.DagTask
	for _, task := range spec.Tasks {
		tasks = append(tasks, addTask(dag, task, tasks))
	}
	for n, task := range spec.Tasks {
		for _, upstream := range task.After {
			tasks[n].After(tasks[upstream])
		}
	}
	return dag
}

func main() {
	var specs []description
	if err := json.NewDecoder(os.Stdin).Decode(&specs); err != nil {
		panic(err)
	}
	tasks := handoff.New()
	for _, spec := range specs {
		tasks.Dag(build(spec))
	}
	os.Exit(tasks.Run())
}
