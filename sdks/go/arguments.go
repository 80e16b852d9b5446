package airflowhandoff

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"airflowhandoff/internal/codec"
)

// Typed adapts a function with typed arguments and a typed result to a Function.
//
// A is a struct or a pointer to one. The task's arguments are matched to its fields by name, ignoring case and
// underscores. A missing argument fails the task, unless the field is a pointer or is tagged omitempty or omitzero.
// An argument without a field fails it too, unless the struct has a map with the tag embed.
func Typed[A, R any](function func(*Context, A) (R, error)) Function {
	var zero A
	return adaptFunction(function, zero, bindRequired)
}

// TypedWithDefaults is like Typed, but every missing argument takes its value from defaults, including zero values
// such as false. An argument that is None fails the task, unless its field can hold nil.
func TypedWithDefaults[A, R any](function func(*Context, A) (R, error), defaults A) Function {
	return adaptFunction(function, defaults, bindWithDefault)
}

// Returning adapts a function without arguments and with a typed result to a Function. The task fails if the Dag
// passes a value. The result of another task may be passed, as a dependency.
func Returning[R any](function func(*Context) (R, error)) Function {
	return func(ctx *Context) (any, error) {
		if names := ctx.listLiteralArguments(); len(names) > 0 && !ctx.bound {
			return nil, fmt.Errorf("the function takes no arguments, got %s; register it with Typed", strings.Join(names, ", "))
		}
		return function(ctx)
	}
}

// Action adapts a function without arguments that returns only an error. The task stores no result.
func Action(function func(*Context) error) Function {
	return Returning(func(ctx *Context) (any, error) { return nil, function(ctx) })
}

// TypedAction is like [Typed], for a function that returns only an error.
func TypedAction[A any](function func(*Context, A) error) Function {
	return Typed(func(ctx *Context, arguments A) (any, error) { return nil, function(ctx, arguments) })
}

func adaptFunction[A, R any](function func(*Context, A) (R, error), defaults A, set binder) Function {
	return func(ctx *Context) (any, error) {
		arguments := defaults
		into := reflect.ValueOf(&arguments).Elem()
		if into.Kind() == reflect.Pointer {
			copied := reflect.New(into.Type().Elem())
			if !into.IsNil() {
				copied.Elem().Set(into.Elem())
			}
			into.Set(copied)
			into = copied.Elem()
		}
		if into.Kind() != reflect.Struct {
			return nil, fmt.Errorf("the arguments of a task must be a struct, got %s", into.Type())
		}
		if err := ctx.bind(into, set); err != nil {
			return nil, fmt.Errorf("invalid task arguments: %w", err)
		}
		return function(ctx, arguments)
	}
}

// bind sets the fields of a struct from the task's arguments.
func (c *Context) bind(into reflect.Value, set binder) error {
	c.bound = true
	arguments, err := c.arguments()
	if err != nil {
		return err
	}
	fields := codec.Fields(into.Type())
	values := make([]codec.Raw, len(fields))
	modes := make([]codec.Mode, len(fields))
	fallback, others := codec.Fallback(into.Type()), object{}
	for name, value := range arguments {
		if n := codec.Find(fields, name); n >= 0 {
			if values[n], err = codec.Append(nil, value); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			if c.isLiteralArgument(name) {
				modes[n] = codec.Literal
			}
		} else if fallback != nil {
			others[name] = value
		} else if c.resumed == nil { // a resume function may ignore the event
			return fmt.Errorf("%s has no field for %q", into.Type(), name)
		}
	}
	for n, field := range fields {
		target, err := field.In(into)
		if err == nil {
			err = set(target, field, values[n], modes[n])
		}
		if err != nil {
			return fmt.Errorf("%s: %w", field.Name, err)
		}
	}
	if len(others) == 0 {
		return nil
	}
	return c.bindOthers(into, fallback, others)
}

// bindOthers stores the arguments that have no field in the map that a struct embeds.
func (c *Context) bindOthers(into reflect.Value, field *codec.Field, others object) error {
	target, err := field.In(into)
	if err != nil {
		return err
	}
	defaults := reflect.ValueOf(target.Interface())
	target.SetZero() // decoding must not write through a map of the defaults
	if target.Kind() != reflect.Map {
		return convert(others, target.Addr().Interface(), codec.Exact)
	}
	target.Set(reflect.MakeMap(target.Type()))
	for key, value := range defaults.Seq2() {
		target.SetMapIndex(key, value)
	}
	for name, value := range others {
		mode := codec.Exact
		if c.isLiteralArgument(name) {
			mode = codec.Literal
		}
		if err := convert(object{name: value}, target.Addr().Interface(), mode); err != nil {
			return err
		}
	}
	return nil
}

// listLiteralArguments returns the names of the values that the Dag passes, without the defaults of a stub.
func (c *Context) listLiteralArguments() (names []string) {
	for _, entry := range c.tiContext.ArgBindings {
		binding, _ := entry.(object)
		if name, _ := binding["name"].(string); binding["kind"] == "literal" && binding["from_default"] != true && c.resumed == nil {
			names = append(names, name)
		}
	}
	return names
}

func (c *Context) isLiteralArgument(name string) bool {
	return c.resumed == nil && slices.ContainsFunc(c.tiContext.ArgBindings, func(entry any) bool {
		binding, _ := entry.(object)
		return binding["name"] == name && binding["kind"] == "literal"
	})
}

// binder sets a field from its argument, which is nil if it is missing.
type binder func(target reflect.Value, field codec.Field, value codec.Raw, mode codec.Mode) error

func bindRequired(target reflect.Value, field codec.Field, value codec.Raw, mode codec.Mode) error {
	optional := field.Optional() || target.Kind() == reflect.Pointer
	err := fmt.Errorf("the argument is missing and has no default")
	if value != nil {
		err = value.Decode(target.Addr().Interface(), mode)
	}
	if optional && value.IsNil() {
		return nil
	}
	return err
}

func bindWithDefault(target reflect.Value, _ codec.Field, value codec.Raw, mode codec.Mode) error {
	if value == nil {
		return nil
	}
	target.SetZero() // decoding must not write through a map or pointer of the defaults
	return value.Decode(target.Addr().Interface(), mode)
}

// arguments returns the arguments of the function that is about to run, and fetches those that are XComs.
func (c *Context) arguments() (_ object, err error) {
	if c.resumed != nil {
		return c.resumed.Kwargs, nil
	}
	arguments := object{}
	for _, entry := range c.tiContext.ArgBindings {
		binding, _ := entry.(object)
		name, _ := binding["name"].(string)
		arguments[name] = binding["value"]
		if task, _ := binding["task_id"].(string); binding["kind"] == "xcom" {
			if arguments[name], err = c.pullResult(task); err != nil {
				return nil, err
			}
		}
	}
	return arguments, c.addMappedArguments(arguments)
}

// addMappedArguments adds the items that belong to this instance of a mapped task in a native Dag.
// Without a map index, as in `handoff run`, each argument that is not given gets its first item.
func (c *Context) addMappedArguments(arguments object) (err error) {
	task := c.dag.findTask(c.TaskID)
	if task == nil {
		return nil
	}
	index := max(int(c.MapIndex), 0)
	expanded := slices.Clone(task.expanded)
	slices.Reverse(expanded) // as in Airflow, the last list varies fastest
	for _, argument := range expanded {
		if _, isGiven := arguments[argument.name]; isGiven && c.MapIndex < 0 {
			continue
		}
		source := argument.items
		if other, isTask := source.(*DagTask); isTask {
			if source, err = c.pullResult(other.id); err != nil {
				return err
			}
		}
		items, _ := listMappedItems(source)
		if len(items) == 0 {
			return fmt.Errorf("%s: expected a list to expand over", argument.name)
		}
		arguments[argument.name] = items[index%len(items)]
		index /= len(items)
	}
	return nil
}

// listMappedItems returns the items of a list, or the [key, value] pairs of a map, sorted by key.
func listMappedItems(source any) (items []codec.Raw, valid bool) {
	var entries map[string]codec.Raw
	if convert(source, &items, codec.Exact) == nil || convert(source, &entries, codec.Exact) != nil {
		return items, items != nil
	}
	var pairs [][2]any
	for key, value := range entries {
		pairs = append(pairs, [2]any{key, value})
	}
	slices.SortFunc(pairs, func(a, b [2]any) int { return strings.Compare(a[0].(string), b[0].(string)) })
	return listMappedItems(pairs)
}
