package airflowhandoff

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"time"

	"airflowhandoff/messages"
)

// terminal is a message that reports the state in which the process leaves the task.
type terminal = messages.Request[messages.Nothing]

// Returning or wrapping one of these selects its outcome, as Skip, Fail and Retry do. Use errors.Is to check which
// outcome a task function returned, for example in a test.
var (
	ErrSkip  = errors.New("the task is skipped")
	ErrFail  = errors.New("the task failed without retries")
	ErrRetry = errors.New("the task requested a retry")
)

// outcome is an error that selects the task's next state.
type outcome struct {
	kind    error
	reason  string
	after   *time.Duration
	suspend terminal
	// unexpected marks an ordinary error, as opposed to a retry that the function requested.
	unexpected bool
}

func (o *outcome) Error() string { return o.reason }
func (o *outcome) Unwrap() error { return o.kind }

// formattedType is the unexported type of a fmt.Errorf result with several %w verbs.
var formattedType = reflect.TypeOf(fmt.Errorf("%w%w", ErrSkip, ErrFail))

// findOutcome returns the outcome that an error selects, or nil for an ordinary failure. Among joined errors, Fail
// takes precedence, then Retry, then an ordinary failure, so that Skip or Defer never hides a failure.
// An error that fmt.Errorf wraps with an outcome is the cause of that outcome, not another failure.
func findOutcome(err error) (selected *outcome) {
	if err == ErrSkip || err == ErrFail || err == ErrRetry {
		return &outcome{kind: err, reason: err.Error()}
	}
	switch err := err.(type) {
	case *outcome:
		return err
	case interface{ Unwrap() error }:
		return findOutcome(err.Unwrap())
	case interface{ Unwrap() []error }:
		hasCauses := reflect.TypeOf(err) == formattedType
		for n, wrapped := range err.Unwrap() {
			candidate := findOutcome(wrapped)
			if hasCauses && candidate == nil {
				continue
			}
			if n == 0 || (hasCauses && selected == nil) || candidate.severity() > selected.severity() {
				selected = candidate
			}
		}
	}
	return selected
}

func (o *outcome) severity() int {
	switch {
	case o == nil:
		return 1
	case o.kind == ErrRetry:
		return 2
	case o.kind == ErrFail:
		return 3
	}
	return 0
}

// Skip returns an error that marks the task as skipped.
func Skip(reason string) error { return &outcome{kind: ErrSkip, reason: reason} }

// Fail returns an error that fails the task without retries.
func Fail(reason string) error { return &outcome{kind: ErrFail, reason: reason} }

// Retry returns an error that retries the task after its retry_delay, if it has retries left.
func Retry(reason string) error { return &outcome{kind: ErrRetry, reason: reason} }

// RetryAfter is like Retry, with a custom delay.
func RetryAfter(after time.Duration, reason string) error {
	return &outcome{kind: ErrRetry, reason: reason, after: &after}
}

// Reschedule returns an error that runs the task again at the given time, as the same try.
func Reschedule(at time.Time) error {
	return &outcome{reason: "the task is rescheduled", suspend: messages.RescheduleTask{EndDate: now(), RescheduleDate: at}}
}

// buildMessage logs the outcome and returns its message. The reason includes any context that was wrapped around it.
func (o *outcome) buildMessage(ctx *Context, reason string) terminal {
	log := Logger(sdkLogger)
	switch {
	case o.suspend != nil:
		return o.suspend
	case o.kind == ErrSkip:
		log.Info("Skipped. " + reason)
		return buildStateMessage("skipped")
	case o.kind == ErrFail:
		log.Error("Failed without retries. " + reason)
		return buildStateMessage("failed")
	case !ctx.ShouldRetry: // Airflow 3.3 accepts a RetryTask with no retries left, and would retry forever
		log.Error("Failed with no retries left. " + reason)
		return buildStateMessage("failed")
	}
	if o.unexpected {
		log.Error("Failed, and will be retried. " + reason)
	} else {
		log.Warn("Retrying. " + reason)
	}
	// Send the whole reason, because the supervisor cannot mask a secret that was cut. PostgreSQL refuses NUL.
	reason = strings.ReplaceAll(strings.ToValidUTF8(reason, "?"), "\x00", "\uFFFD")
	retry := messages.RetryTask{EndDate: now(), RetryReason: reason}
	if o.after != nil {
		seconds := o.after.Seconds()
		retry.RetryDelaySeconds = &seconds
	}
	return retry
}

func buildSuccessMessage(ctx *Context) terminal {
	ctx.effects.Lock()
	defer ctx.effects.Unlock()
	if task := ctx.dag.findTask(ctx.TaskID); task != nil {
		for _, asset := range task.outlets {
			ctx.effects.addOutlet(messages.AssetProfile{Type: "Asset", Name: asset, URI: asset})
		}
	}
	return messages.SucceedTask{EndDate: now(), // Airflow requires both lists, even if they are empty
		TaskOutlets:  append([]messages.AssetProfile{}, ctx.effects.outlets...),
		OutletEvents: append([]object{}, ctx.effects.events...)}
}

func buildStateMessage(name string) terminal {
	return messages.TaskState{State: name, EndDate: now()}
}

func now() time.Time { return time.Now().UTC() }
