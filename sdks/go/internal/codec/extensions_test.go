package codec

import (
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"reflect"
	"strings"
	"testing"
	"time"
)

// euros holds cents.
type euros int64

func (e euros) MarshalJSONTo(out *jsontext.Encoder) error {
	return out.WriteToken(jsontext.Float(float64(e) / 100))
}

func (e *euros) UnmarshalJSONFrom(in *jsontext.Decoder) error {
	var amount *float64
	err := jsonv2.UnmarshalDecode(in, &amount)
	*e = -1
	if amount != nil {
		*e = euros(*amount * 100)
	}
	return err
}

type stars int

func (s stars) AppendText(out []byte) ([]byte, error) {
	return append(out, strings.Repeat("*", int(s))...), nil
}

type (
	point struct{ X int }
	order struct {
		Price  euros
		Strict int            `json:"id,case:strict"`
		At     *point         `json:",embed"`
		Rest   map[string]int `json:",embed"`
	}
	rawRest struct {
		X    int
		Rest jsontext.Value `json:",embed"`
	}
)

func TestWritesStreamingMarshalersAndEmbeddedFields(t *testing.T) {
	type nested struct{ *order }
	for _, value := range []any{euros(1250), stars(2), map[stars]int{3: 1}, map[Date]int{{}: 1}, order{}, nested{}, rawRest{},
		nested{&order{1250, 1, &point{2}, map[string]int{"k": 3}}}, rawRest{1, []byte(`{"k": [2]}`)}} {
		var got any
		must(0, must(Append(nil, value)).Decode(&got, Floats))
		if !sameJSON(got, value) {
			t.Errorf("got %s, want %s", must(json.Marshal(got)), must(json.Marshal(value)))
		}
	}
}

func TestReadsStreamingUnmarshalersAndEmbeddedFields(t *testing.T) {
	for _, text := range []string{`{"ID":4,"Price":12.5,"X":5,"k":1}`, `{"Price":null,"id":4}`} {
		for _, kind := range []reflect.Type{reflect.TypeFor[order](), reflect.TypeFor[rawRest]()} {
			got, want := reflect.New(kind).Interface(), reflect.New(kind).Interface()
			must(0, json.Unmarshal([]byte(text), want))
			err := must(Append(nil, json.RawMessage(text))).Decode(got, Exact)
			if err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("%s: got %+v, %v, want %+v", text, got, err, want)
			}
		}
	}
}

func TestAnEmbeddedMapKeepsPythonTypes(t *testing.T) {
	type row struct {
		Rest map[string]any `json:",embed"`
	}
	want := row{map[string]any{"fee": Decimal("1.50"), "wait": TimeDelta{time.Minute}}}
	if got := must(decodeAs[row](must(Append(nil, want.Rest)))); !reflect.DeepEqual(got, want) {
		t.Errorf("read %#v", got)
	}
	if got := must(decodeAs[map[string]any](must(Append(nil, want)))); !reflect.DeepEqual(got, want.Rest) {
		t.Errorf("wrote %#v", got)
	}
}

func TestAnEmbeddedMapCannotRepeatAField(t *testing.T) {
	_, err := Append(nil, order{Rest: map[string]int{"Price": 1}})
	if err == nil || !strings.Contains(err.Error(), "$.Price") {
		t.Errorf("got %v", err)
	}
}
