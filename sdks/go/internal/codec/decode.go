package codec

import (
	"encoding"
	"encoding/base64"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"fmt"
	"math"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/tinylib/msgp/msgp"
)

type decoder struct {
	data []byte
	mode Mode
	// positions caches the result of Find, because every record of a list has the same keys.
	positions map[*typeInfo]map[string]match
}

// Decode stores the value in the variable that into points to. A value that the variable cannot hold is an error.
func (r Raw) Decode(into any, mode Mode) error {
	v := reflect.ValueOf(into)
	if v.Kind() != reflect.Pointer || v.IsNil() {
		return fmt.Errorf("expected a non-nil pointer to decode into, got %T", into)
	}
	if len(r) == 0 {
		r = msgp.AppendNil(nil)
	}
	return (&decoder{data: r, mode: mode}).decode(v.Elem(), getTypeInfo(v.Type().Elem()), 0)
}

func (d *decoder) decode(v reflect.Value, info *typeInfo, depth int) (err error) {
	switch {
	case depth > maxDepth:
		return errTooDeep
	case info.customDecode && v.Type() == rawType:
		*v.Addr().Interface().(*Raw), d.data, err = next(d.data)
		return err
	case msgp.IsNil(d.data):
		return d.null(v)
	case v.Kind() == reflect.Pointer:
		return d.decode(allocate(v), info.elem, depth+1)
	case v.Kind() == reflect.Interface:
		return d.intoInterface(v, depth)
	}
	if object := readObject(d.data); object != nil && !info.readsEnvelope() {
		return d.object(object, v, info, depth+1)
	}
	if info.customDecode {
		return d.custom(v, depth)
	}
	switch v.Kind() {
	case reflect.Slice, reflect.Array:
		return d.list(v, info.elem, depth+1)
	case reflect.Map:
		return d.mapping(v, info.elem, depth+1)
	case reflect.Struct:
		return d.structure(v, info, depth+1)
	case reflect.Int64:
		if v.Type() == durationType {
			return d.duration(v)
		}
	}
	return d.scalar(v)
}

// mismatch describes why the next value cannot be stored in v.
func (d *decoder) mismatch(v reflect.Value) error {
	var got string
	switch value, _ := Raw(d.data).Any(); value.(type) {
	case nil:
		got = "null (use a pointer for an optional value)"
	case []any:
		got = "a list"
	case map[string]any:
		got = "a map"
	case string:
		got = quoteJSON(value.(string))
	default:
		got = fmt.Sprint(value)
	}
	return fmt.Errorf("expected %s, got %s", v.Type(), got)
}

func (d *decoder) null(v reflect.Value) error {
	switch target := v.Addr().Interface().(type) {
	case *time.Time, *json.Number, pythonValue:
	case json.Unmarshaler, jsonv2.UnmarshalerFrom:
		d.data = d.data[1:]
		return json.Unmarshal([]byte("null"), target)
	}
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface, reflect.Slice, reflect.Map:
		v.SetZero()
		d.data = d.data[1:]
		return nil
	}
	return d.mismatch(v)
}

func (d *decoder) intoInterface(v reflect.Value, depth int) error {
	if held := v.Elem(); held.Kind() == reflect.Pointer && !held.IsNil() {
		return d.decode(held, getTypeInfo(held.Type()), depth+1)
	}
	if v.NumMethod() > 0 {
		return d.mismatch(v)
	}
	value, err := d.any(depth)
	v.Set(reflect.ValueOf(&value).Elem())
	return err
}

// custom decodes into a type that has its own representation.
func (d *decoder) custom(v reflect.Value, depth int) error {
	ahead := decoder{data: d.data, mode: Exact}
	value, err := ahead.any(depth)
	if err != nil {
		return err
	}
	d.data = ahead.data
	target := v.Addr().Interface()
	if text, isString := value.(string); isString {
		if timestamp, ok := target.(*time.Time); ok {
			return parseTime(text, timestamp)
		}
	}
	text, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, target)
}

// duration decodes into a time.Duration. Only a Go program means nanoseconds by a number.
func (d *decoder) duration(v reflect.Value) error {
	if text, rest, err := msgp.ReadStringBytes(d.data); err == nil {
		duration, err := parseDuration(text)
		v.SetInt(int64(duration))
		d.data = rest
		return err
	}
	if d.mode == Literal || d.mode == Param {
		return fmt.Errorf(`%w (pass a timedelta or a string such as "PT90S", or read a number of seconds as TimeDelta)`, d.mismatch(v))
	}
	return d.scalar(v)
}

func (d *decoder) scalar(v reflect.Value) error {
	rest, ok := readScalar(d.data, v)
	if !ok {
		rest, ok = convertNumber(d.data, v)
	}
	if !ok {
		return d.mismatch(v)
	}
	d.data = rest
	return nil
}

func readScalar(data []byte, v reflect.Value) ([]byte, bool) {
	switch {
	case v.Kind() == reflect.String:
		text, rest, err := msgp.ReadStringBytes(data)
		v.SetString(text)
		return rest, err == nil
	case v.Kind() == reflect.Bool:
		flag, rest, err := msgp.ReadBoolBytes(data)
		v.SetBool(flag)
		return rest, err == nil
	case v.CanInt():
		number, rest, err := msgp.ReadInt64Bytes(data)
		v.SetInt(number)
		return rest, err == nil && !v.OverflowInt(number)
	case v.CanUint():
		number, rest, err := msgp.ReadUint64Bytes(data)
		v.SetUint(number)
		return rest, err == nil && !v.OverflowUint(number)
	case v.CanFloat():
		number, rest, err := msgp.ReadFloat64Bytes(data)
		v.SetFloat(number)
		return rest, err == nil && !v.OverflowFloat(number)
	}
	return nil, false
}

// convertNumber stores an integer in a float or a float in an integer, if that does not change its value.
func convertNumber(data []byte, v reflect.Value) ([]byte, bool) {
	if number, rest, err := msgp.ReadInt64Bytes(data); err == nil && v.CanFloat() {
		v.SetFloat(float64(number))
		return rest, v.Float() < 1<<63 && int64(v.Float()) == number
	}
	if number, rest, err := msgp.ReadUint64Bytes(data); err == nil && v.CanFloat() {
		v.SetFloat(float64(number))
		return rest, v.Float() < 1<<64 && uint64(v.Float()) == number
	}
	number, rest, err := msgp.ReadFloat64Bytes(data)
	if err != nil || number != math.Trunc(number) || math.Abs(number) >= 1<<63 {
		return nil, false
	}
	_, ok := readScalar(msgp.AppendInt64(nil, int64(number)), v)
	return rest, ok
}

// header reads the size of a list or map. The size is checked because memory is allocated for it.
func (d *decoder) header(read func([]byte) (uint32, []byte, error)) (int, error) {
	size, rest, err := read(d.data)
	if err != nil {
		return 0, err
	}
	if int64(size) > int64(len(rest)) {
		return 0, msgp.ErrShortBytes
	}
	d.data = rest
	return int(size), nil
}

func (d *decoder) list(v reflect.Value, elem *typeInfo, depth int) error {
	if isBytes(v) {
		if text, rest, err := msgp.ReadStringBytes(d.data); err == nil {
			content, err := base64.StdEncoding.DecodeString(text)
			v.SetBytes(content)
			d.data = rest
			return err
		}
	}
	size, err := d.header(msgp.ReadArrayHeaderBytes)
	if err != nil {
		return d.mismatch(v)
	}
	if v.Kind() == reflect.Slice {
		v.Set(reflect.MakeSlice(v.Type(), size, size))
	} else if v.Len() != size {
		return fmt.Errorf("expected %d items, got %d", v.Len(), size)
	}
	for n := range size {
		if err := d.decode(v.Index(n), elem, depth); err != nil {
			return atIndex(n, err)
		}
	}
	return nil
}

func (d *decoder) mapping(v reflect.Value, elem *typeInfo, depth int) error {
	size, err := d.header(msgp.ReadMapHeaderBytes)
	if err != nil {
		return d.mismatch(v)
	}
	if v.IsNil() {
		v.Set(reflect.MakeMapWithSize(v.Type(), size))
	}
	key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
	for range size {
		var name string
		if name, d.data, err = msgp.ReadStringBytes(d.data); err != nil {
			return err
		}
		key.SetZero()
		value.SetZero()
		if err = parseKey(name, key); err == nil {
			err = d.decode(value, elem, depth)
		}
		if err != nil {
			return atKey(name, err)
		}
		v.SetMapIndex(key, value)
	}
	return nil
}

func parseKey(name string, key reflect.Value) error {
	if unmarshaler, ok := key.Addr().Interface().(encoding.TextUnmarshaler); ok {
		return unmarshaler.UnmarshalText([]byte(name))
	}
	switch {
	case key.Kind() == reflect.String:
		key.SetString(name)
		return nil
	case key.CanInt():
		number, err := strconv.ParseInt(name, 10, key.Type().Bits())
		key.SetInt(number)
		return err
	case key.CanUint():
		number, err := strconv.ParseUint(name, 10, key.Type().Bits())
		key.SetUint(number)
		return err
	}
	return fmt.Errorf("map keys must be strings, integers or text unmarshalers, got %s", key.Type())
}

func (d *decoder) structure(v reflect.Value, info *typeInfo, depth int) error {
	size, err := d.header(msgp.ReadMapHeaderBytes)
	if err != nil {
		return d.mismatch(v)
	}
	if d.positions == nil {
		d.positions = map[*typeInfo]map[string]match{}
	}
	positions := d.positions[info]
	if positions == nil {
		positions = map[string]match{}
		d.positions[info] = positions
	}
	fields := d.data
	var otherEntries map[string]Raw
	if info.fallback != nil {
		otherEntries = map[string]Raw{}
	}
	for range size {
		var key []byte
		if key, d.data, err = msgp.ReadStringZC(d.data); err != nil {
			return err
		}
		found, cached := positions[string(key)]
		if !cached {
			n := Find(info.fields, string(key))
			found = match{n, n >= 0 && !strings.EqualFold(info.fields[n].Name, string(key))}
			positions[string(key)] = found
		}
		n := found.position
		if found.inexact && hasKey(fields, size, info.fields[n].Name) { // "id" wins over "_id" in each record
			n = -1
		}
		switch {
		case n >= 0:
			err = d.field(v, &info.fields[n], depth)
		case info.fallback != nil:
			otherEntries[string(key)], d.data, err = next(d.data)
		default:
			d.data, err = msgp.Skip(d.data)
		}
		if err != nil {
			return atKey(string(key), err)
		}
	}
	if len(otherEntries) == 0 {
		return nil
	}
	return d.fallback(v, info.fallback, otherEntries, depth)
}

// fallback stores entries in the map that a struct embeds.
func (d *decoder) fallback(parent reflect.Value, field *Field, entries map[string]Raw, depth int) error {
	data, err := Append(nil, entries)
	if err != nil {
		return err
	}
	return (&decoder{data: data, mode: d.mode}).field(parent, field, depth)
}

// match is the field for a key. It is inexact if it required ignoring underscores.
type match struct {
	position int
	inexact  bool
}

// hasKey reports whether the entries of a map contain a key, ignoring case.
func hasKey(entries []byte, size int, name string) bool {
	for range size {
		key, value, _ := msgp.ReadStringZC(entries)
		if len(key) == len(name) && strings.EqualFold(string(key), name) {
			return true
		}
		entries, _ = msgp.Skip(value)
	}
	return false
}

func (d *decoder) field(parent reflect.Value, field *Field, depth int) error {
	v, err := field.In(parent)
	if err != nil {
		return err
	}
	if field.Optional() && msgp.IsNil(d.data) && v.IsZero() {
		rest := d.data[1:]
		if field.info.customDecode && d.decode(v, field.info, depth) != nil { // an unmarshaler may record the null, but cannot refuse it
			v.SetZero()
		}
		d.data = rest
		return nil
	}
	if field.quoted && (!field.info.customDecode || v.Type() == numberType) {
		if text, rest, err := msgp.ReadStringZC(d.data); err == nil {
			d.data = rest
			return json.Unmarshal(text, v.Addr().Interface())
		}
	}
	return d.decode(v, field.info, depth)
}
