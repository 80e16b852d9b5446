package codec

import (
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math"
	"math/big"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

var seeds = flag.Uint64("seeds", 3000, "the number of generated types")

var (
	keyTypes = typesOf("", region(""), 0, int8(0), uint64(0), netip.Addr{})
	scalars  = append(typesOf(false, int16(0), int32(0), int64(0), uint(0), uint8(0), uint16(0), uint32(0), float32(0),
		0.0, time.Time{}, time.Second, json.Number(""), json.RawMessage{}, new(big.Int)),
		append(keyTypes, reflect.TypeFor[any]())...)
	// There are few names, so that the fields of embedded structs collide.
	names   = []string{"Amount", "Note", "ID", "Größe"}
	tags    = []string{"", "", "", "-", "-,", "Note", "id", "two words", "ü"}
	options = []string{"", "", "", ",omitempty", ",omitzero", ",string", ",omitempty,string"}
	texts   = []string{"", "a", "7", "true", "null", `<"ü">`, "\x00\n\u2028", "😀", strings.Repeat("x", 300)}
	// replacements are put at random positions of a document, where they usually have the wrong type.
	replacements = []string{`null`, `true`, `0`, `-1`, `300`, `1.5`, `1e300`, `""`, `"7"`, `"x"`, `"null"`, `[]`, `[1]`,
		`{}`, `{"7": 1}`}
)

func typesOf(values ...any) (types []reflect.Type) {
	for _, value := range values {
		types = append(types, reflect.TypeOf(value))
	}
	return types
}

type generator struct{ *rand.Rand }

func pick[T any](g generator, choices ...T) T { return choices[g.IntN(len(choices))] }

func (g generator) newType(depth int) reflect.Type {
	if depth == 0 {
		return pick(g, scalars...)
	}
	switch elem := g.newType(g.IntN(depth)); g.IntN(7) {
	case 0:
		return reflect.PointerTo(elem)
	case 1:
		return reflect.SliceOf(elem)
	case 2:
		return reflect.ArrayOf(g.IntN(3), elem)
	case 3:
		return reflect.MapOf(pick(g, keyTypes...), elem)
	}
	return g.newStruct(depth)
}

func (g generator) newStruct(depth int) reflect.Type {
	var fields []reflect.StructField
	for _, n := range g.Perm(len(names))[:g.IntN(len(names)+1)] {
		field := reflect.StructField{Name: names[n], Type: g.newType(g.IntN(depth)),
			Tag: reflect.StructTag(fmt.Sprintf(`json:"%s%s"`, pick(g, tags...), pick(g, options...)))}
		if depth > 1 && g.IntN(4) == 0 {
			embedded := g.newStruct(depth - 1)
			field.Anonymous, field.Type = true, pick(g, embedded, reflect.PointerTo(embedded))
			field.Tag = pick(g, "", "", field.Tag)
		}
		fields = append(fields, field)
	}
	return reflect.StructOf(fields)
}

// fill sets a variable to a random value. Slices and maps are never nil, which is an intended difference.
func (g generator) fill(v reflect.Value) {
	bits := pick(g, 0, 1, math.MaxUint64, 1<<63, 1<<63-1, g.Uint64()>>g.IntN(64))
	for _, special := range []any{time.Unix(int64(int32(bits)), g.Int64N(1e9)).UTC(), big.NewInt(int64(bits)),
		netip.AddrFrom4([4]byte{192, 0, 2, byte(bits)}), pick[json.Number](g, "0", "-7", "1.5"),
		json.RawMessage(pick(g, `null`, `"a"`, `{"a":[1,true]}`))} {
		if v.Type() == reflect.TypeOf(special) {
			v.Set(reflect.ValueOf(special))
			return
		}
	}
	switch kind := v.Kind(); {
	case kind == reflect.Bool:
		v.SetBool(bits%2 == 1)
	case v.CanInt():
		v.SetInt(int64(bits))
	case v.CanUint():
		v.SetUint(bits)
	case v.CanFloat():
		v.SetFloat(pick(g, 0, 2, 0.1, -19.99, 1e21, 1e-7, 1<<24+2, g.NormFloat64()*math.Pow10(g.IntN(60)-30)))
	case kind == reflect.String:
		v.SetString(pick(g, texts...))
	case kind == reflect.Interface:
		v.Set(reflect.ValueOf(pick(g, []any{nil}, []any{"a"}, []any{7}, []any{0.5}, []any{[]int{1}})).Index(0))
	case kind == reflect.Pointer && bits != 0:
		g.fill(allocate(v))
	case kind == reflect.Slice || kind == reflect.Array:
		if size := pick(g, 0, 1, 2, 17); kind == reflect.Slice {
			v.Set(reflect.MakeSlice(v.Type(), size, size))
		}
		for n := range v.Len() {
			g.fill(v.Index(n))
		}
	case kind == reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		for range g.IntN(3) {
			v.SetMapIndex(g.newValue(v.Type().Key()).Elem(), g.newValue(v.Type().Elem()).Elem())
		}
	case kind == reflect.Struct:
		for _, field := range v.Fields() {
			g.fill(field)
		}
	}
}

func (g generator) newValue(t reflect.Type) reflect.Value {
	pointer := reflect.New(t)
	g.fill(pointer.Elem())
	return pointer
}

// damage replaces, removes or renames one part of a parsed document.
func (g generator) damage(node any) any {
	switch node := node.(type) {
	case []any:
		if len(node) > 0 && g.IntN(8) > 0 {
			n := g.IntN(len(node))
			node[n] = g.damage(node[n])
			return node
		}
	case map[string]any:
		var keys []string
		for key := range node {
			keys = append(keys, key)
		}
		if slices.Sort(keys); len(keys) > 0 && g.IntN(8) > 0 {
			key := pick(g, keys...)
			value := node[key]
			delete(node, key)
			node[pick(g, key, key, key, strings.ToUpper(key), "unknown")] = pick(g, value, g.damage(value))
			return node
		}
	}
	return json.RawMessage(pick(g, replacements...))
}

func parse(text []byte) (document any) {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	must(0, decoder.Decode(&document))
	return document
}

// exact rewrites the numbers of a document as fractions, so that 2 and 2.0 are equal but no digit is lost.
func exact(node any) any {
	switch node := node.(type) {
	case json.Number:
		number, _ := new(big.Rat).SetString(string(node))
		return json.Number(number.String())
	case []any:
		for n := range node {
			node[n] = exact(node[n])
		}
	case map[string]any:
		for key := range node {
			node[key] = exact(node[key])
		}
	}
	return node
}

func sameJSON(a, b any) bool {
	return reflect.DeepEqual(exact(parse(must(json.Marshal(a)))), exact(parse(must(json.Marshal(b)))))
}

// forEachSeed calls check with a pointer to a random value of a random type.
func forEachSeed(t *testing.T, check func(generator, reflect.Value) error) {
	failures := 0
	for seed := uint64(0); seed < *seeds && failures < 5; seed++ {
		g := generator{rand.New(rand.NewPCG(seed, 0))}
		value := g.newValue(g.newType(1 + g.IntN(3)))
		if err := check(g, value); err != nil {
			failures++
			t.Errorf("seed %d: %.900v\n%s", seed, err, value.Type().Elem())
		}
	}
}

func TestGeneratedValuesAreWrittenLikeJSON(t *testing.T) {
	forEachSeed(t, func(_ generator, value reflect.Value) error {
		got, err := Normalize(value.Interface())
		if err != nil || !sameJSON(got, value.Interface()) {
			return fmt.Errorf("got %v, %v, want %s", got, err, must(json.Marshal(value.Interface())))
		}
		return nil
	})
}

func TestGeneratedValuesAreReadLikeJSON(t *testing.T) {
	forEachSeed(t, func(_ generator, value reflect.Value) error {
		got, want := reflect.New(value.Type().Elem()).Interface(), reflect.New(value.Type().Elem()).Interface()
		text := must(json.Marshal(value.Interface()))
		if isReferenceWrong(text) {
			return nil
		}
		must(0, json.Unmarshal(text, want))
		if err := must(Append(nil, value.Interface())).Decode(got, Floats); err != nil || !reflect.DeepEqual(got, want) {
			return fmt.Errorf("%s: got %s, %v", text, must(json.Marshal(got)), err)
		}
		return nil
	})
}

func TestDamagedDocumentsAreReadLikeJSON(t *testing.T) {
	forEachSeed(t, func(g generator, value reflect.Value) error {
		got, want := reflect.New(value.Type().Elem()).Interface(), reflect.New(value.Type().Elem()).Interface()
		text := must(json.Marshal(g.damage(must(Normalize(value.Interface())))))
		raw, err := Append(nil, json.RawMessage(text))
		if err != nil { // encoding/json writes a large float as an integer that does not fit in 64 bits
			return nil
		}
		if isReferenceWrong(text) {
			return nil
		}
		err, wantErr := raw.Decode(got, Floats), json.Unmarshal(text, want)
		if (err == nil) != (wantErr == nil) {
			if intended(fmt.Sprint(err, " ", wantErr)) || isUnquotedValue(wantErr, text) {
				return nil
			}
		} else if err != nil || sameJSON(got, want) {
			return nil
		}
		return fmt.Errorf("%s: got %s, %v, want %s, %v", text, must(json.Marshal(got)), err, must(json.Marshal(want)), wantErr)
	})
}

// isReferenceWrong reports whether a document has the text "null" in a field with the option "string", and the
// installed encoding/json loses that text, as its second implementation does.
func isReferenceWrong(text []byte) bool {
	const quotedNull = `"\"null\""`
	var probe struct {
		Text string `json:",string"`
	}
	err := json.Unmarshal([]byte(`{"Text":`+quotedNull+`}`), &probe)
	return (err != nil || probe.Text != "null") && strings.Contains(string(text), quotedNull)
}

// isUnquotedValue reports whether the second implementation of encoding/json refused a value that fits its type,
// which it does only if the field has the option "string". Unlike the first, it does not say so.
func isUnquotedValue(err error, text []byte) bool {
	mismatch, isMismatch := errors.AsType[*json.UnmarshalTypeError](err)
	if !isMismatch {
		return false
	}
	if mismatch.Type == reflect.TypeFor[json.Number]() { // this error has no offset
		return mismatch.Value == "number"
	}
	// The offset is at the start or at the end of the value.
	start := bytes.LastIndexByte(text[:mismatch.Offset], ':') + 1
	return json.NewDecoder(bytes.NewReader(text[start:])).Decode(reflect.New(mismatch.Type).Interface()) == nil
}

// intended reports whether an error that only one side returned is one of the differences that values.md lists.
func intended(message string) bool {
	return regexp.MustCompile(`expected \d+ items|expected float(32|64), got -?\d+ |got null|unquoted value|` +
		`string "null" into Go value of type json.Number`).MatchString(message) // only the second implementation refuses it
}

func TestIntendedDifferences(t *testing.T) {
	type quoted struct {
		N int `json:",string"`
	}
	// Exactly one of the two decoders accepts each document.
	for _, each := range []struct {
		text     string
		into     any
		accepted bool
	}{
		{`null`, 0, false}, {`[1]`, [2]int{}, false}, {`9007199254740993`, 0.0, false}, {`16777217`, float32(0), false},
		{`2.0`, 0, true}, {`{"N": 7}`, quoted{}, true}, {`"2027-01-15"`, time.Time{}, true},
	} {
		into := reflect.New(reflect.TypeOf(each.into)).Interface()
		err, theirs := must(Append(nil, json.RawMessage(each.text))).Decode(into, Exact), json.Unmarshal([]byte(each.text), into)
		if (err == nil) != each.accepted || (theirs == nil) == each.accepted {
			t.Errorf("%s into %T: got %v, and %v from encoding/json", each.text, each.into, err, theirs)
		}
	}
}
