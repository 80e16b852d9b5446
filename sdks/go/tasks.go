package airflowhandoff

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"airflowhandoff/messages"
)

// SchemaVersion is the newest supervisor schema that this SDK supports.
const SchemaVersion = messages.SchemaVersion

// OldestSchemaVersion is the oldest supported schema, which Airflow 3.3 uses.
const OldestSchemaVersion = messages.OldestSchemaVersion

// declaredSchema is the oldest schema with task arguments and native Dags. Airflow's coordinator uses only the one that a
// bundle declares, and Airflow 3.4.0 would refuse a later one.
const declaredSchema = "2026-10-30"

// Function implements a task. Create one with [Typed], or with [Returning] if the task has no arguments.
// [TypedAction] and [Action] take a function that returns only an error.
// A result other than nil is stored as the task's XCom.
type Function func(*Context) (any, error)

// RetryPolicyFunc decides how to handle a task's error. It returns Retry, Fail, or nil for Airflow's default behavior.
type RetryPolicyFunc func(error, *Context) error

type taskKey struct{ dagID, taskID string }

type resumeID struct{ dagID, taskID, name string }

// Tasks is the set of tasks that a program implements.
type Tasks struct {
	functions map[taskKey]Function
	policies  map[taskKey]RetryPolicyFunc
	order     []taskKey
	dags      []*Dag
	resumes   map[resumeID]Function
	grace     time.Duration
}

// New returns an empty set of tasks.
func New() *Tasks {
	return &Tasks{functions: map[taskKey]Function{}, policies: map[taskKey]RetryPolicyFunc{}, resumes: map[resumeID]Function{},
		grace: defaultGracePeriod}
}

// Task registers the function of a task. It panics if the task is already registered.
func (t *Tasks) Task(dagID, taskID string, function Function) *Tasks {
	key := taskKey{dagID, taskID}
	if t.functions[key] != nil {
		panic(fmt.Sprintf("task %s.%s is already registered", dagID, taskID))
	}
	t.functions[key] = function
	t.order = append(t.order, key)
	return t
}

// RetryPolicy sets the retry policy of a task.
func (t *Tasks) RetryPolicy(dagID, taskID string, policy RetryPolicyFunc) *Tasks {
	t.policies[taskKey{dagID, taskID}] = policy
	return t
}

// Run runs the task that Airflow requests and returns the exit code: os.Exit(tasks.Run()).
//
// With --airflow-metadata it prints the bundle manifest instead, and with --airflow-dags the serialized Dags.
func (t *Tasks) Run() int {
	var comm, logs string
	for _, argument := range os.Args[1:] {
		if argument == "--airflow-metadata" {
			if problems, _ := t.validate(); problems != "" {
				fmt.Fprintln(os.Stderr, problems)
				return 1
			}
			fmt.Print(t.renderManifest())
			return 0
		}
		if argument == "--airflow-dags" {
			result := t.buildParseResult("", "")
			_ = json.NewEncoder(os.Stdout).Encode(result)
			if result["import_errors"] != nil {
				return 1
			}
			return 0
		}
		if address, found := strings.CutPrefix(argument, "--comm="); found {
			comm = address
		} else if address, found := strings.CutPrefix(argument, "--logs="); found {
			logs = address
		}
	}
	if comm == "" || logs == "" {
		fmt.Fprintln(os.Stderr, "Airflow starts this program with --comm=HOST:PORT --logs=HOST:PORT. "+
			"To run a task locally, use `handoff run --task DAG.TASK -- PROGRAM`.")
		return 2
	}
	if err := t.serve(comm, logs); err != nil {
		fmt.Fprintln(os.Stderr, err)
		if err == errTerminated {
			return exitTerminated
		}
		return 1
	}
	return 0
}

func (t *Tasks) serve(comm, logs string) error {
	// Installing a signal handler starts threads, so it overlaps with the handshake.
	parent := make(chan context.Context, 1)
	go func() { parent <- cancelOnSIGTERM(t.grace) }()
	commConn, err := net.Dial("tcp", comm)
	if err != nil {
		return err
	}
	defer commConn.Close()
	logsConn, err := net.Dial("tcp", logs)
	if err != nil {
		return err
	}
	if err := connectLogs(logsConn); err != nil {
		return err
	}
	channel := newChannel(commConn)
	client := &client{exchange: channel.exchange}
	first, err := channel.read()
	if err != nil {
		return err
	}
	startup, err := first.body.decode()
	if err != nil {
		return err
	}
	if startup["type"] == "DagFileParseRequest" {
		file, _ := startup["file"].(string)
		bundle, _ := startup["bundle_path"].(string)
		_, err := client.request("DagFileParsingResult", t.buildParseResult(file, makeRelative(bundle, file)))
		return err
	}
	if startup["type"] != "StartupDetails" {
		return fmt.Errorf("expected StartupDetails as the first frame, got %v", startup["type"])
	}
	ctx := newContext(<-parent, client, startup)
	for _, dag := range t.dags {
		if dag.id == ctx.DagID {
			ctx.dag = dag
		}
	}
	message := t.execute(ctx)
	if message == nil {
		return errTerminated
	}
	_, err = ctx.send(message)
	return err
}

// execute runs the task and returns its terminal message. It returns nil if the task was cancelled, because the
// supervisor then decides the state, and a partial result must not be stored.
func (t *Tasks) execute(ctx *Context) terminal {
	key := taskKey{ctx.DagID, ctx.TaskID}
	parent := ctx.Context
	function := t.functions[key]
	if function == nil {
		Logger(sdkLogger).Error("No function is registered for this task.", "dag", ctx.DagID, "task", ctx.TaskID)
		return buildStateMessage("removed")
	}
	if ctx.resumed != nil {
		function = t.resume
	}
	err := clearXComs(ctx)
	if err == nil {
		err = callFunction(function, ctx)
	}
	if parent.Err() != nil {
		logCancellation(err)
		return nil
	}
	if err == nil {
		return buildSuccessMessage(ctx)
	}
	result := findOutcome(err)
	reason := err.Error()
	if result == nil {
		result = &outcome{kind: ErrRetry, unexpected: true}
		if decision := t.applyRetryPolicy(ctx, err); decision != nil {
			Logger(sdkLogger).Error("The task function failed.", "error", err)
			result = decision
			reason = result.Error()
		}
	}
	return result.buildMessage(ctx, reason)
}

// applyRetryPolicy returns nil if the task has no policy, or if that selects no outcome.
func (t *Tasks) applyRetryPolicy(ctx *Context, failure error) *outcome {
	policy := t.policies[taskKey{ctx.DagID, ctx.TaskID}]
	if policy == nil {
		return nil
	}
	decision := policy(failure, ctx)
	if selected, isSelected := errors.AsType[*outcome](decision); isSelected {
		return selected
	}
	return findOutcome(decision)
}

func clearXComs(ctx *Context) error {
	for _, key := range ctx.tiContext.XComKeysToClear {
		request := messages.DeleteXCom{DagID: ctx.DagID, RunID: ctx.RunID, TaskID: ctx.TaskID, Key: key,
			MapIndex: &ctx.MapIndex}
		if _, err := Send(ctx, request); err != nil {
			return err
		}
	}
	return nil
}

func callFunction(function Function, ctx *Context) (err error) {
	defer func() {
		if panicked := recover(); panicked != nil {
			Logger(sdkLogger).Error("The task function panicked.", "stack", string(debug.Stack()))
			err = fmt.Errorf("panic: %v", panicked)
		}
	}()
	parent := ctx.Context // the function may replace the field
	result, err := function(ctx)
	waitForPanics(maxPanicWait)
	if parent.Err() != nil {
		return err
	}
	if err != nil {
		return ctx.checkEarlyOutcome(err)
	}
	// Only now is it known whether a plain function calls one that takes the arguments.
	if names := ctx.listLiteralArguments(); len(names) > 0 && !ctx.bound {
		return Fail("The function has run without its arguments (" + strings.Join(names, ", ") + "). Register it with Typed.")
	}
	if err := ctx.checkReplayComplete(); err != nil {
		return err
	}
	return ctx.pushResult(result)
}

// renderManifest returns the bundle manifest as YAML.
func (t *Tasks) renderManifest() string {
	var text strings.Builder
	fmt.Fprintf(&text, "airflow_bundle_metadata_version: \"1.0\"\nsdk:\n  language: go\n  version: %q\n", Version)
	entrypoint := ""
	if len(t.dags) > 0 {
		entrypoint = "entrypoint_path: main.go\n"
	}
	if slices.ContainsFunc(t.dags, func(dag *Dag) bool { return len(dag.approvals) > 0 }) {
		entrypoint += "approvals: true\n"
	}
	fmt.Fprintf(&text, "  supervisor_schema_version: %q\n  newest_schema_version: %q\n%sdags:\n", declaredSchema, SchemaVersion,
		entrypoint)
	var dagIDs []string
	taskIDs := map[string][]string{}
	for _, key := range t.order {
		if taskIDs[key.dagID] == nil {
			dagIDs = append(dagIDs, key.dagID)
		}
		taskIDs[key.dagID] = append(taskIDs[key.dagID], key.taskID)
	}
	for _, dagID := range dagIDs {
		fmt.Fprintf(&text, "  %q:\n    tasks:\n", dagID)
		for _, taskID := range taskIDs[dagID] {
			fmt.Fprintf(&text, "      - %q\n", taskID)
		}
	}
	return text.String()
}
