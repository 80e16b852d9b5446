package airflowhandoff

import (
	"reflect"
	"testing"
)

func TestJSONKeepsLargeIntegers(t *testing.T) {
	text := `{"id": 9007199254740993, "items": [-9007199254740993, 18446744073709551615, 9007199254740992, 5, 0.5, "7"]}`
	items := []any{int64(-9007199254740993), uint64(18446744073709551615), float64(1 << 53), 5.0, 0.5, "7"}
	ctx := NewTestContext(TestInputs{Variables: map[string]string{"order": text}})
	readers := map[string]func(any) error{
		"VariableJSON": func(into any) error { return ctx.VariableJSON("order", into) },
		"ExtraInto":    (&Connection{Extra: &text}).ExtraInto,
	}
	type order struct {
		ID    any
		Items []any
	}
	for name, read := range readers {
		var untyped any
		want := map[string]any{"id": int64(9007199254740993), "items": items}
		if err := read(&untyped); err != nil || !reflect.DeepEqual(untyped, want) {
			t.Errorf("%s into any: got %#v, %v", name, untyped, err)
		}
		var typed struct{ order }
		if err := read(&typed); err != nil || !reflect.DeepEqual(typed.order, order{want["id"], items}) {
			t.Errorf("%s into a struct: got %#v, %v", name, typed, err)
		}
	}
}

func TestInvalidJSONIsAnError(t *testing.T) {
	for _, text := range []string{"", "{} {}", "[1e999]"} {
		var value any
		if err := unmarshalJSON(text, &value); err == nil {
			t.Errorf("%q: got %#v", text, value)
		}
	}
}
