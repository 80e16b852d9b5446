package airflowhandoff

import (
	"fmt"
	"reflect"
	"time"
	"uuid"

	"airflowhandoff/internal/codec"
)

// Field is a form field with a description or a schema. Use it as a value of [Question.Params].
type Field struct {
	Value       any            // the initial value
	Description string         // Markdown
	Schema      map[string]any // the JSON Schema that the value must satisfy
}

// form is the form of a question.
type form struct {
	fields  object // as Airflow stores them
	initial object // the initial values, with their Python types
	given   object // the initial values, with their Go types
}

func buildForm(params map[string]any) (form, error) {
	built := form{object{}, object{}, object{}}
	for name, value := range params {
		field := Field{Value: value}
		switch value := value.(type) {
		case Field:
			field = value
		case *Field:
			field = *value
		}
		built.given[name] = field.Value
		switch field.Value.(type) { // The JSON form of these is a string.
		case time.Time:
			field.Schema = merge(object{"type": "string", "format": "date-time"}, field.Schema)
		case uuid.UUID:
			field.Schema = merge(object{"type": "string", "format": "uuid"}, field.Schema)
		}
		plain, err := codec.NormalizeLiteral([]any{field.Value, field.Schema})
		if err != nil {
			return built, fmt.Errorf("invalid form field %q: %w", name, err)
		}
		built.initial[name] = plain.([]any)[0]
		text, schema := describeField(built.initial[name], plain.([]any)[1].(object))
		var description any
		if field.Description != "" {
			description = field.Description
		}
		built.fields[name] = object{"value": text, "description": description, "schema": schema}
	}
	return built, nil
}

// describeField returns a normalized value as users edit it, and its schema with the format of a decimal, a date or a
// duration.
func describeField(plain any, schema object) (any, object) {
	text, format := codec.ToText(plain)
	switch format {
	case "":
		return text, schema
	case "decimal":
		return text, merge(object{"type": []any{"string", "number"}, "format": format}, schema)
	}
	return text, merge(object{"type": "string", "format": format}, schema)
}

// readValues returns the values of an answer, each with the type of its initial value.
func (f form) readValues(event object) (object, error) {
	values, _ := copyValue(event["params_input"]).(object)
	for name, entered := range values {
		value, err := codec.FromText(f.initial[name], entered)
		if err != nil {
			return nil, Fail(fmt.Sprintf("cannot read the form field %q: %s", name, err))
		}
		values[name] = value
	}
	return values, nil
}

// upgradeEvent converts the answer to a form that an earlier release has stored, with a time.Duration as nanoseconds.
func (f form) upgradeEvent(event object) object {
	upgraded, _ := copyValue(event).(object)
	values, _ := upgraded["params_input"].(object)
	for name, entered := range values {
		if stored, _ := codec.Normalize(f.given[name]); reflect.DeepEqual(stored, f.initial[name]) {
			continue // It has no time.Duration.
		}
		typed := reflect.New(reflect.TypeOf(f.given[name])).Interface()
		if entered != nil && convert(entered, typed, codec.Exact) == nil {
			plain, _ := codec.NormalizeLiteral(typed)
			values[name], _ = codec.ToText(plain)
		}
	}
	return upgraded
}

// Field decodes the value of a form field. A value that the variable cannot hold is an error.
func (a Answer) Field(name string, into any) error {
	value, found := a.Params[name]
	if !found {
		return fmt.Errorf("the answer has no form field %q", name)
	}
	if err := convert(value, into, codec.Literal); err != nil {
		return fmt.Errorf("cannot read the form field %q: %w", name, err)
	}
	return nil
}
