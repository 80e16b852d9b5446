package airflowhandoff

import (
	"airflowhandoff/internal/codec"
	"airflowhandoff/messages"
)

// Policy is the former name of RetryPolicyFunc.
//
// Deprecated: Use [RetryPolicyFunc].
type Policy = RetryPolicyFunc

// Refused is the former name of RequestError.
//
// Deprecated: Use [RequestError].
type Refused = RequestError

// Ask is the former name of Send.
//
// Deprecated: Use [Send].
func Ask[R any](ctx *Context, request messages.Request[R]) (R, error) { return Send(ctx, request) }

// WithArguments is like Typed, but the non-zero fields of defaults are used for missing arguments.
// Numbers in fields of type any are float64, as with encoding/json.
//
// Deprecated: Use [Typed] or [TypedWithDefaults].
func WithArguments[A any](function func(*Context, A) (any, error), defaults A) Function {
	return adaptFunction(function, defaults, bindRequired(codec.Floats))
}

// XComInto decodes the return value of a task in this Dag run, and reports whether it exists.
// As with encoding/json, numbers in values of type any are float64, and null leaves a field unchanged.
//
// Deprecated: Use [Pull].
func (c *Context) XComInto(taskID string, into any) (bool, error) {
	return c.pullInto(taskID, XComQuery{}, into, codec.Lenient)
}

// XCom returns an XCom of a task in this Dag run, or nil if it does not exist. Python objects remain in their
// serialize form, in which the data of a Decimal is a number unless that would round it.
//
// Deprecated: Use [Pull], with the type [RawValue] to pass a value on unchanged.
func (c *Context) XCom(taskID string, query XComQuery) (any, error) {
	raw, err := c.pull(taskID, query)
	if err != nil {
		return nil, err
	}
	value, err := raw.Any()
	codec.DecimalsAsNumbers(value)
	return value, err
}
