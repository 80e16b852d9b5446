package airflowhandoff

import (
	"fmt"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"
	"unicode"

	"airflowhandoff/internal/codec"
)

type object = map[string]any

// Dag defines a native Dag: its schedule, tasks and dependencies. Airflow shows errors in the definition as import
// errors, with their source line.
type Dag struct {
	id        string
	options   object
	schedule  object
	assets    []string
	timezone  string
	params    []any
	defaults  object
	groups    []string
	tasks     []*DagTask
	problems  []string
	location  string
	approvals object // ApprovalOperator arguments by task ID
}

// DagTask is a task of a Dag. As an argument of another task, it represents the task's return value.
type DagTask struct {
	dag             *Dag
	id              string
	options         object
	upstream        []string
	bindings        []any
	expanded        []expansion
	inlets, outlets []string
	function        Function
	branches        bool
	approves        bool
	policy          RetryPolicyFunc
	resumes         map[string]Function
}

// MarshalJSON returns an error, because Airflow passes the result of a task only as a whole argument.
func (d DagTask) MarshalJSON() ([]byte, error) {
	return nil, fmt.Errorf("the task %s cannot be part of a value; pass each task as an argument of its own", d.id)
}

type expansion struct {
	name  string
	items any // a list, or a *DagTask
}

// Group is a task group. The IDs of its tasks are prefixed with the group's ID.
type Group struct {
	dag *Dag
	id  string
}

// Asset declares an asset in a native Dag, and serves as both its name and its URI. A running task looks up an
// existing asset with an [AssetRef].
type Asset string

// NewDag creates a Dag with no tasks and no schedule.
func NewDag(id string) *Dag {
	dag := &Dag{id: id, options: object{}, schedule: nullTimetableFragment(), defaults: object{}, timezone: "UTC", params: []any{},
		location: findCallerLocation(), approvals: object{}}
	dag.checkID(id)
	return dag
}

// Schedule sets the schedule to a cron expression or a preset such as @daily.
func (d *Dag) Schedule(cron string) *Dag {
	switch cron {
	case "@once":
		d.schedule = onceTimetableFragment()
	case "@continuous":
		d.schedule = continuousTimetableFragment()
	default:
		if fields := len(strings.Fields(cron)); fields < 5 || fields > 7 {
			d.checkChoice(schedulePresetsFragment(), cron, "schedule", "a cron expression or one of")
		}
		d.schedule = cronTimetableFragment(cron, d.timezone)
	}
	return d
}

// ScheduleEvery schedules the Dag at a fixed interval.
func (d *Dag) ScheduleEvery(pause time.Duration) *Dag {
	d.schedule = deltaTimetableFragment(pause.Seconds())
	return d
}

// ScheduleAssets schedules the Dag to run when all of the assets have been updated.
func (d *Dag) ScheduleAssets(assets ...Asset) *Dag {
	objects := []any{}
	for _, asset := range assets {
		d.assets = append(d.assets, string(asset))
		objects = append(objects, assetConditionFragment(string(asset)))
	}
	d.schedule = assetTimetableFragment(objects)
	return d
}

// Timezone sets the time zone of the schedule, such as Europe/Berlin. The default is UTC.
func (d *Dag) Timezone(name string) *Dag {
	d.timezone = name
	if values, _ := d.schedule["__var"].(object); values["timezone"] != nil {
		values["timezone"] = name
	}
	return d
}

// Param declares a Dag param and its default value. Tasks read it with Context.Param.
func (d *Dag) Param(name string, value any) *Dag {
	return d.ParamWith(name, value, object{})
}

// ParamWith declares a param with a JSON schema. The trigger form shows the schema's "description".
func (d *Dag) ParamWith(name string, value any, schema map[string]any) *Dag {
	plain, err := codec.NormalizeLiteral(object{"default": value, "schema": schema})
	if err != nil {
		d.addProblem("invalid param " + name + ": " + err.Error())
		return d
	}
	param := plain.(object)
	delete(param["schema"].(object), "description") // Airflow cannot load a param that has it twice
	d.defaults[name] = param["default"]
	text, fullSchema := describeField(param["default"], param["schema"].(object))
	d.params = append(d.params, []any{name, paramFragment(encodeDagValue(text), schema["description"], encodeDagValue(fullSchema))})
	return d
}

// Task adds a task.
func (d *Dag) Task(id string, function Function) *DagTask {
	d.checkID(id)
	if d.findTask(id) != nil {
		d.addProblem("duplicate task ID " + id)
	}
	task := &DagTask{dag: d, id: id, options: object{}, function: function, resumes: map[string]Function{}}
	d.tasks = append(d.tasks, task)
	return task
}

// Branch adds a branching task. The function returns the ID of the direct downstream task to run, a slice of IDs,
// or nil to skip them all.
func (d *Dag) Branch(id string, function Function) *DagTask {
	task := d.Task(id, wrapBranch(function))
	task.branches = true
	return task
}

func wrapBranch(function Function) Function {
	return func(ctx *Context) (any, error) {
		chosen, err := function(ctx)
		if err != nil {
			return nil, err
		}
		ids := make([]string, 1)
		if convert(chosen, &ids[0], codec.Exact) != nil && convert(chosen, &ids, codec.Exact) != nil {
			return nil, fmt.Errorf("a branch must return a task ID or a slice of task IDs, got %T", chosen)
		}
		return chosen, ctx.Follow(ids...)
	}
}

// Approval adds an approval task. If the request is rejected, its direct downstream tasks are skipped.
//
// Prefer [Dag.ApproveValue] or [Dag.ApprovalWith]. Unlike them, this task has no policy and releases no value, but
// it also runs under Airflow's coordinator. If the question changes while it is pending, it is asked once more.
func (d *Dag) Approval(id string, question func(*Context) (Question, error)) *DagTask {
	task := d.Task(id, func(ctx *Context) (any, error) {
		request, err := question(ctx)
		if err != nil {
			return nil, err
		}
		request.Options = []string{"Approve", "Reject"}
		answer, err := ctx.askQuestion(request, true)
		if err == nil && answer.Choice() != "Approve" {
			err = ctx.Follow()
		}
		return answer.Choice(), err
	})
	task.approves = true
	return task
}

// Group adds a task group.
func (d *Dag) Group(id string) *Group {
	d.checkID(id)
	d.groups = append(d.groups, id)
	return &Group{d, id}
}

// Task adds a task to the group.
func (g *Group) Task(id string, function Function) *DagTask { return g.dag.Task(g.id+"."+id, function) }

// Group adds a group to the group.
func (g *Group) Group(id string) *Group { return g.dag.Group(g.id + "." + id) }

// Run runs a program that consists of this Dag and returns the exit code. See Tasks.Run.
func (d *Dag) Run() int { return New().Dag(d).Run() }

// Arg passes an argument to the task. If the value is a task, it becomes an upstream task and its result is passed.
// The name and the type are checked when the task runs.
func (d *DagTask) Arg(name string, value any) *DagTask {
	if other, _ := value.(*DagTask); other != nil {
		d.After(other)
		d.bindings = append(d.bindings, object{"name": name, "kind": "xcom", "task_id": other.id})
		return d
	}
	plain, err := codec.NormalizeLiteral(value)
	if err != nil {
		d.dag.addProblem("invalid argument " + name + ": " + err.Error())
	}
	d.bindings = append(d.bindings, object{"name": name, "kind": "literal", "value": plain})
	return d
}

// Expand maps the task over a list, a map or the result of another task. Multiple calls create the cross product, in
// which the last list varies fastest.
func (d *DagTask) Expand(name string, items any) *DagTask {
	if other, _ := items.(*DagTask); other != nil {
		d.After(other)
	} else {
		plain, err := codec.NormalizeLiteral(items)
		if err != nil {
			d.dag.addProblem("invalid argument " + name + ": " + err.Error())
		} else if _, valid := listMappedItems(plain); !valid {
			d.dag.addProblem(name + ": expected a list to expand over")
		}
		items = plain
	}
	d.expanded = append(d.expanded, expansion{name, items})
	return d
}

// After adds upstream tasks.
func (d *DagTask) After(others ...*DagTask) *DagTask {
	for _, other := range others {
		if other.dag != d.dag {
			d.dag.addProblem(other.id + " belongs to another Dag")
		}
		if !slices.Contains(d.upstream, other.id) {
			d.upstream = append(d.upstream, other.id)
		}
	}
	return d
}

// AsSetup marks the task as a setup task, which is cleared together with its downstream tasks.
func (d *DagTask) AsSetup() *DagTask { return d.set("is_setup", true) }

// AsTeardown marks the task as the teardown of the setup tasks. It runs even if the tasks in between fail.
func (d *DagTask) AsTeardown(setups ...*DagTask) *DagTask {
	for _, setup := range setups {
		d.After(setup.AsSetup())
	}
	return d.set("is_teardown", true).TriggerRule("all_done_setup_success")
}

// Inlet declares that the task reads an asset.
func (d *DagTask) Inlet(asset Asset) *DagTask {
	d.inlets = append(d.inlets, string(asset))
	return d
}

// Outlet declares that the task updates an asset. Each success creates an asset event.
func (d *DagTask) Outlet(asset Asset) *DagTask {
	d.outlets = append(d.outlets, string(asset))
	return d
}

// RetryPolicy sets the retry policy of the task.
func (d *DagTask) RetryPolicy(policy RetryPolicyFunc) *DagTask {
	d.policy = policy
	return d
}

// Dag adds a Dag with its tasks.
func (t *Tasks) Dag(dag *Dag) *Tasks {
	if slices.ContainsFunc(t.dags, func(other *Dag) bool { return other.id == dag.id }) {
		dag.addProblem("duplicate Dag ID " + dag.id)
	}
	t.dags = append(t.dags, dag)
	for _, task := range dag.tasks {
		if t.functions[taskKey{dag.id, task.id}] == nil { // duplicates are reported as import errors
			t.Task(dag.id, task.id, task.function).RetryPolicy(dag.id, task.id, task.policy)
			for name, function := range task.resumes {
				if task.branches {
					function = wrapBranch(function)
				}
				t.Resume(dag.id, task.id, name, function)
			}
		}
	}
	return t
}

// Follow skips the direct downstream tasks in a native Dag, except for the chosen ones, their descendants and teardowns.
// The skipped tasks stay skipped if they are cleared.
func (c *Context) Follow(chosen ...string) error {
	if c.dag == nil {
		return fmt.Errorf("cannot follow a branch: this program does not define the Dag")
	}
	downstreamIDs := c.dag.listDownstream(c.TaskID)
	reached := map[string]bool{}
	pending := chosen
	for len(pending) > 0 {
		id := pending[0]
		pending = pending[1:]
		if !reached[id] {
			reached[id] = true
			pending = append(slices.Clone(pending), c.dag.listDownstream(id)...)
		}
	}
	for _, id := range chosen {
		if !slices.Contains(downstreamIDs, id) {
			return fmt.Errorf("cannot follow %q: the direct downstream tasks of %s are %s", id, c.TaskID,
				strings.Join(downstreamIDs, ", "))
		}
	}
	return c.skip(slices.DeleteFunc(downstreamIDs, func(id string) bool {
		return reached[id] || c.dag.findTask(id).options["is_teardown"] != nil
	}))
}

// skip records the decision in the XCom that the scheduler checks after a clear, and then skips the tasks.
func (c *Context) skip(ids []string) error {
	if len(ids) == 0 {
		return nil
	}
	c.effects.Lock()
	defer c.effects.Unlock()
	c.effects.skipped = append(c.effects.skipped, ids...)
	followed := slices.DeleteFunc(c.dag.listDownstream(c.TaskID), func(id string) bool {
		return slices.Contains(c.effects.skipped, id)
	})
	if err := c.Push("skipmixin_key", object{"skipped": c.effects.skipped, "followed": followed}); err != nil {
		return err
	}
	_, err := c.client.request("SkipDownstreamTasks", object{"tasks": ids})
	return err
}

func (d *Dag) set(name string, value any) *Dag {
	d.options[name] = value
	return d
}

func (d *DagTask) set(name string, value any) *DagTask {
	if text, _ := value.(string); name == "trigger_rule" {
		d.dag.checkChoice(triggerRulesFragment(), text, name, "one of")
	}
	d.options[name] = value
	return d
}

func toUnixSeconds(at time.Time) float64 { return float64(at.UnixMicro()) / 1e6 }

// addProblem records an import error with its source line.
func (d *Dag) addProblem(text string) {
	d.problems = append(d.problems, findCallerLocation()+": "+text)
}

// findCallerLocation returns the file and line of the first caller outside this package.
func findCallerLocation() string {
	_, here, _, _ := runtime.Caller(0)
	for skip := 1; ; skip++ {
		_, file, line, found := runtime.Caller(skip)
		if !found || filepath.Dir(file) != filepath.Dir(here) {
			return fmt.Sprintf("%s:%d", file, line)
		}
	}
}

// findTask returns a task, or nil if the task or the Dag itself does not exist.
func (d *Dag) findTask(id string) *DagTask {
	if d == nil {
		return nil
	}
	for _, task := range d.tasks {
		if task.id == id {
			return task
		}
	}
	return nil
}

func (d *Dag) checkID(id string) {
	isInvalid := func(character rune) bool {
		return !unicode.IsLetter(character) && !unicode.IsDigit(character) && !strings.ContainsRune("_.-", character)
	}
	if id == "" || strings.ContainsFunc(id, isInvalid) {
		d.addProblem(fmt.Sprintf("invalid ID %q: use only letters, digits, dashes, dots and underscores", id))
	}
}

func (d *Dag) checkChoice(choices []any, value, name, expected string) {
	if !slices.Contains(choices, any(value)) {
		words := strings.Fields(strings.Trim(fmt.Sprint(choices), "[]"))
		d.addProblem(fmt.Sprintf("invalid %s %q: expected %s %s", name, value, expected, strings.Join(words, ", ")))
	}
}

// check reports dependency cycles and conflicts between task and group IDs.
func (d *Dag) check() {
	blocked := []string{}
	for _, task := range d.tasks {
		if slices.Contains(d.groups, task.id) {
			d.problems = append(d.problems, d.location+": a task and a task group have the same ID "+task.id)
		}
		blocked = append(blocked, task.id)
	}
	for {
		readyIndex := slices.IndexFunc(blocked, func(id string) bool {
			return !slices.ContainsFunc(d.findTask(id).upstream, func(other string) bool { return slices.Contains(blocked, other) })
		})
		if readyIndex < 0 {
			break
		}
		blocked = slices.Delete(blocked, readyIndex, readyIndex+1)
	}
	if len(blocked) > 0 {
		d.problems = append(d.problems, d.location+": a dependency cycle blocks these tasks: "+strings.Join(blocked, ", "))
	}
}

func (d *Dag) listDownstream(id string) []string {
	ids := []string{}
	for _, task := range d.tasks {
		if slices.Contains(task.upstream, id) {
			ids = append(ids, task.id)
		}
	}
	return ids
}
