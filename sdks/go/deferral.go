package airflowhandoff

import (
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"time"

	"airflowhandoff/internal/codec"
	"airflowhandoff/messages"
)

// ErrTriggerFailed is passed to the retry policy if the trigger of a deferred task failed or timed out.
var ErrTriggerFailed = errors.New("the trigger failed")

// Deferral describes the trigger that a task waits for, and how the task resumes.
type Deferral struct {
	Trigger       string         // the import path of a trigger class that the triggerer can load
	TriggerKwargs map[string]any // a time.Time becomes a datetime, and a time.Duration a timedelta
	Resume        string         // the name of a function that is registered with Resume
	Kwargs        map[string]any // arguments for that function, in addition to "event"
	Timeout       time.Duration  // zero means no timeout
}

// Defer returns an error that defers the task. The process exits, and a new one resumes when the trigger fires.
func Defer(deferral Deferral) error {
	message := messages.DeferTask{Classpath: deferral.Trigger, TriggerKwargs: encodeForTrigger(deferral.TriggerKwargs),
		NextMethod: deferral.Resume, NextKwargs: merge(nil, deferral.Kwargs), TriggerTimeout: formatTimeout(deferral.Timeout)}
	if _, err := codec.Append(nil, message); err != nil {
		return fmt.Errorf("invalid deferral: %w", err)
	}
	return &outcome{reason: "the task is deferred", suspend: message}
}

// DeferUntil returns an error that defers the task until a given time, using the standard provider's trigger.
func DeferUntil(at time.Time, resume string) error {
	return Defer(Deferral{Trigger: "airflow.providers.standard.triggers.temporal.DateTimeTrigger",
		TriggerKwargs: object{"moment": at}, Resume: resume})
}

// Resume registers a function that runs after a deferral. Its argument "event" is the trigger's payload.
// It panics if the task already has a function with that name.
//
// If the trigger fails, the function named "__fail__" runs with the argument "error". Without one, the try fails.
func (t *Tasks) Resume(dagID, taskID, name string, function Function) *Tasks {
	key := resumeID{dagID, taskID, name}
	if t.resumes[key] != nil {
		panic(fmt.Sprintf("task %s.%s already has a resume function %q", dagID, taskID, name))
	}
	t.resumes[key] = function
	return t
}

// Resume registers a function that runs after a deferral. See Tasks.Resume.
func (d *DagTask) Resume(name string, function Function) *DagTask {
	d.resumes[name] = function
	return d
}

// resumption is the resume function that this process must call.
type resumption struct {
	Name   string `json:"name"`
	Kwargs object `json:"kwargs"`
}

// readResumption returns nil if the task function itself must run.
func readResumption(tiContext messages.TIRunContext) *resumption {
	name := tiContext.NextMethod
	kwargs, _ := tiContext.NextKwargs.(object)
	if name == askMethod { // the function that asked the question runs again
		caller, _ := kwargs[resumeKey].(object)
		name, _ = caller["name"].(string)
		kwargs, _ = caller["kwargs"].(object)
	}
	if name == "" {
		return nil
	}
	return &resumption{name, kwargs}
}

func (t *Tasks) resume(ctx *Context) (any, error) {
	if function := t.resumes[resumeID{ctx.DagID, ctx.TaskID, ctx.resumed.Name}]; function != nil {
		return function(ctx)
	}
	if ctx.resumed.Name == "__fail__" {
		return nil, fmt.Errorf("%w: %v", ErrTriggerFailed, ctx.resumed.Kwargs["error"])
	}
	return nil, fmt.Errorf("the task has no resume function %q; register it with Resume", ctx.resumed.Name)
}

// encodeForTrigger converts times and durations to the form that the triggerer deserializes.
func encodeForTrigger(value any) any {
	switch value := value.(type) {
	case time.Time:
		return object{"__type": "datetime", "__var": toUnixSeconds(value)}
	case time.Duration:
		return object{"__type": "timedelta", "__var": value.Seconds()}
	}
	switch v := reflect.ValueOf(value); {
	case v.Kind() == reflect.Pointer && !v.IsNil():
		return encodeForTrigger(v.Elem().Interface())
	case v.Kind() == reflect.Map && v.Type().Key().Kind() == reflect.String:
		entries := object{}
		for _, key := range v.MapKeys() {
			entries[key.String()] = encodeForTrigger(v.MapIndex(key).Interface())
		}
		return entries
	case v.Kind() == reflect.Slice && v.Type().Elem().Kind() != reflect.Uint8:
		items := make([]any, v.Len())
		for n := range items {
			items[n] = encodeForTrigger(v.Index(n).Interface())
		}
		return items
	}
	return value
}

func formatTimeout(timeout time.Duration) string {
	if timeout <= 0 {
		return ""
	}
	return "PT" + strconv.FormatFloat(timeout.Seconds(), 'f', -1, 64) + "S"
}
