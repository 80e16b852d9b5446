package airflowhandoff

import (
	"reflect"
	"strings"

	"airflowhandoff/internal/codec"
	"airflowhandoff/messages"
)

// Send sends a message and returns its reply: Send(ctx, messages.GetDagRunState{DagID: "sales", RunID: ctx.RunID}).
func Send[R any](ctx *Context, request messages.Request[R]) (R, error) {
	var reply R
	raw, err := ctx.send(request)
	if err != nil {
		return reply, err
	}
	into := reflect.ValueOf(&reply).Elem()
	if into.Kind() != reflect.Struct {
		body, err := raw.decode()
		fill(into, body)
		return reply, err
	}
	for _, field := range codec.Fields(into.Type()) {
		value, err := raw[field.Name].Any()
		if err != nil {
			return reply, err
		}
		if target, err := field.In(into); err == nil {
			fill(target, value)
		}
	}
	return reply, nil
}

// send sends a struct of the messages package and returns the undecoded reply.
func (c *Context) send(request any) (fields, error) {
	message := reflect.Indirect(reflect.ValueOf(request))
	body := collectFields(message)
	if c.label != "" && message.FieldByName("RenderedMapIndex").IsValid() {
		body["rendered_map_index"] = c.label // Airflow resets the label if the terminal message omits it
	}
	return c.client.request(message.Type().Name(), body)
}

func parseFieldTag(field reflect.StructField) (name string, optional bool) {
	return strings.CutSuffix(field.Tag.Get("json"), ",omitempty")
}

// collectFields returns the fields of a message, without the optional ones that are not set.
func collectFields(message reflect.Value) map[string]any {
	fields := map[string]any{}
	for n := range message.NumField() {
		name, optional := parseFieldTag(message.Type().Field(n))
		value := message.Field(n)
		if optional && value.IsZero() {
			continue
		}
		if value.Kind() == reflect.Pointer && !value.IsNil() {
			value = value.Elem()
		}
		fields[name] = value.Interface()
	}
	return fields
}

// fill copies a decoded reply into a struct. Nulls and unexpected types are ignored, so newer supervisors keep
// working.
func fill(into reflect.Value, value any) {
	if value == nil {
		return
	}
	if source := reflect.ValueOf(value); source.Type().AssignableTo(into.Type()) {
		into.Set(source)
		return
	}
	switch into.Kind() {
	case reflect.Pointer:
		into.Set(reflect.New(into.Type().Elem()))
		fill(into.Elem(), value)
	case reflect.Slice:
		items, _ := value.([]any)
		into.Set(reflect.MakeSlice(into.Type(), len(items), len(items)))
		for n, item := range items {
			fill(into.Index(n), item)
		}
	case reflect.Struct:
		fields, _ := value.(map[string]any)
		for n := range into.NumField() {
			name, _ := parseFieldTag(into.Type().Field(n))
			fill(into.Field(n), fields[name])
		}
	}
}
