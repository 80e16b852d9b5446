package codec

import (
	"bytes"
	"encoding"
	"encoding/base64"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/tinylib/msgp/msgp"
)

// Append encodes a value at the end of out. Unlike encoding/json, it encodes nil slices and maps as empty ones.
func Append(out []byte, value any) (Raw, error) { return encodeAny(out, value, 0) }

func encodeAny(out []byte, value any, depth int) ([]byte, error) {
	switch value := value.(type) {
	case nil:
		return msgp.AppendNil(out), nil
	case string:
		return encodeString(out, value)
	case map[string]any:
		return encodeEntries(out, value, depth+1)
	}
	v := reflect.ValueOf(value)
	return encode(out, v, getTypeInfo(v.Type()), depth)
}

// encodeEntries encodes a map with sorted keys, as encoding/json does.
func encodeEntries(out []byte, entries map[string]any, depth int) (_ []byte, err error) {
	if depth > maxDepth {
		return nil, errTooDeep
	}
	keys := make([]string, 0, 16)
	for key := range entries {
		keys = append(keys, key)
	}
	slices.Sort(keys)
	out = msgp.AppendMapHeader(out, uint32(len(keys)))
	for _, key := range keys {
		if out, err = encodeString(out, key); err != nil {
			return nil, err
		}
		if out, err = encodeAny(out, entries[key], depth); err != nil {
			return nil, atKey(key, err)
		}
	}
	return out, nil
}

func encode(out []byte, v reflect.Value, info *typeInfo, depth int) ([]byte, error) {
	if depth > maxDepth {
		return nil, errTooDeep
	}
	if info.customEncode {
		return encodeCustom(out, v, info, depth)
	}
	return encodeKind(out, v, info, depth)
}

func encodeCustom(out []byte, v reflect.Value, info *typeInfo, depth int) ([]byte, error) {
	switch v.Type() {
	case rawType:
		if v.Len() == 0 {
			return msgp.AppendNil(out), nil
		}
		return append(out, v.Bytes()...), nil
	case numberType:
		return encodeNumber(out, v.String())
	}
	switch value := getReceiver(v).(type) {
	case pythonValue:
		return encodeObject(out, value, depth)
	case time.Time, *time.Time:
		return encodeText(out, value.(encoding.TextMarshaler))
	case json.Marshaler, jsonv2.MarshalerTo:
		return encodeJSON(out, value, depth)
	case encoding.TextMarshaler:
		return encodeText(out, value)
	case encoding.TextAppender:
		return encodeJSON(out, value, depth)
	}
	// The marshaler has a pointer receiver, as that of big.Int does, so it needs an addressable copy.
	copied := reflect.New(v.Type()).Elem()
	copied.Set(v)
	return encodeCustom(out, copied, info, depth)
}

func encodeKind(out []byte, v reflect.Value, info *typeInfo, depth int) ([]byte, error) {
	switch v.Kind() {
	case reflect.Bool:
		return msgp.AppendBool(out, v.Bool()), nil
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		return msgp.AppendInt64(out, v.Int()), nil
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64, reflect.Uintptr:
		return msgp.AppendUint64(out, v.Uint()), nil
	case reflect.Float32: // float32(0.1) must arrive as 0.1, not as 0.10000000149
		shortest, _ := strconv.ParseFloat(strconv.FormatFloat(v.Float(), 'g', -1, 32), 64)
		return encodeFloat(out, shortest)
	case reflect.Float64:
		return encodeFloat(out, v.Float())
	case reflect.String:
		return encodeString(out, v.String())
	case reflect.Interface:
		return encodeAny(out, v.Interface(), depth)
	case reflect.Pointer:
		if v.IsNil() {
			return msgp.AppendNil(out), nil
		}
		return encode(out, v.Elem(), info.elem, depth+1)
	case reflect.Slice, reflect.Array:
		return encodeList(out, v, info.elem, depth+1)
	case reflect.Map:
		return encodeMap(out, v, depth+1)
	case reflect.Struct:
		if len(info.fields) == 0 && v.CanInterface() {
			if failure, ok := getReceiver(v).(error); ok { // encoding/json writes {}, which loses the error.
				return msgp.AppendString(out, strings.ToValidUTF8(fmt.Sprint(failure), "\uFFFD")), nil
			}
		}
		return encodeStruct(out, v, info, depth+1)
	}
	return nil, fmt.Errorf("the type %s cannot be represented in JSON", v.Type())
}

// quoteJSON shows a string in an error. A long one is omitted, because a secret that was cut cannot be masked.
func quoteJSON(text string) string {
	if utf8.RuneCountInString(text) > 60 {
		return fmt.Sprintf("<%d bytes>", len(text))
	}
	return strconv.Quote(text)
}

func encodeFloat(out []byte, number float64) ([]byte, error) {
	if math.IsNaN(number) || math.IsInf(number, 0) {
		return nil, fmt.Errorf("expected a finite number, got %v", number)
	}
	return msgp.AppendFloat64(out, number), nil
}

func encodeString(out []byte, text string) ([]byte, error) {
	if !utf8.ValidString(text) {
		return nil, fmt.Errorf("the string %s is not valid UTF-8", quoteJSON(text))
	}
	return msgp.AppendString(out, text), nil
}

func encodeNumber(out []byte, text string) ([]byte, error) {
	if signed, err := strconv.ParseInt(text, 10, 64); err == nil || text == "" {
		return msgp.AppendInt64(out, signed), nil
	}
	if unsigned, err := strconv.ParseUint(text, 10, 64); err == nil {
		return msgp.AppendUint64(out, unsigned), nil
	}
	number, err := strconv.ParseFloat(text, 64)
	if err != nil || !strings.ContainsAny(text, ".eE") {
		return nil, fmt.Errorf("%s is not a 64-bit number; use a Decimal or a string", quoteJSON(text))
	}
	return encodeFloat(out, number)
}

func encodeText(out []byte, value encoding.TextMarshaler) ([]byte, error) {
	text, err := value.MarshalText()
	if err != nil {
		return nil, err
	}
	return encodeString(out, string(text))
}

func encodeJSON(out []byte, value any, depth int) ([]byte, error) {
	text, err := json.Marshal(value)
	if err != nil {
		return nil, err
	}
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	var parsed any
	if err := decoder.Decode(&parsed); err != nil {
		return nil, err
	}
	return encodeAny(out, parsed, depth)
}

func isBytes(v reflect.Value) bool {
	return v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Uint8
}

func encodeList(out []byte, v reflect.Value, elem *typeInfo, depth int) (_ []byte, err error) {
	if isBytes(v) && !elem.customEncode {
		return msgp.AppendString(out, base64.StdEncoding.EncodeToString(v.Bytes())), nil
	}
	out = msgp.AppendArrayHeader(out, uint32(v.Len()))
	for n := range v.Len() {
		if cap(out)-len(out) < len(out)/16 { // append grows a large slice by only a quarter at a time
			out = slices.Grow(out, len(out))
		}
		if out, err = encode(out, v.Index(n), elem, depth); err != nil {
			return nil, atIndex(n, err)
		}
	}
	return out, nil
}

func encodeMap(out []byte, v reflect.Value, depth int) ([]byte, error) {
	entries := make(map[string]any, v.Len())
	for iter := v.MapRange(); iter.Next(); {
		key, err := formatKey(iter.Key())
		if err != nil {
			return nil, err
		}
		entries[key] = iter.Value().Interface()
	}
	return encodeEntries(out, entries, depth)
}

func formatKey(key reflect.Value) (string, error) {
	if key.Kind() == reflect.String {
		return key.String(), nil
	}
	if marshaler, ok := key.Interface().(encoding.TextMarshaler); ok {
		text, err := marshaler.MarshalText()
		return string(text), err
	}
	if appender, ok := key.Interface().(encoding.TextAppender); ok {
		text, err := appender.AppendText(nil)
		return string(text), err
	}
	switch {
	case key.CanInt():
		return strconv.FormatInt(key.Int(), 10), nil
	case key.CanUint():
		return strconv.FormatUint(key.Uint(), 10), nil
	}
	return "", fmt.Errorf("map keys must be strings, integers or text marshalers, got %s", key.Type())
}

func encodeStruct(out []byte, v reflect.Value, info *typeInfo, depth int) (_ []byte, err error) {
	var count uint32
	var otherEntries []byte
	if info.fallback != nil {
		if count, otherEntries, err = encodeFallback(v, info, depth); err != nil {
			return nil, err
		}
	}
	fields := info.fields
	for n := range fields {
		if _, present := fields[n].output(v); present {
			count++
		}
	}
	out = msgp.AppendMapHeader(out, count)
	for n := range fields {
		field := &fields[n]
		if value, present := field.output(v); present {
			if out, err = field.encode(msgp.AppendString(out, field.Name), value, depth); err != nil {
				return nil, atKey(field.Name, err)
			}
		}
	}
	return append(out, otherEntries...), nil
}

// encodeFallback returns the entries of the map that a struct embeds, and their number.
func encodeFallback(v reflect.Value, info *typeInfo, depth int) (uint32, []byte, error) {
	value, present := info.fallback.output(v)
	if !present {
		return 0, nil, nil
	}
	encoded, err := encode(nil, value, info.fallback.info, depth)
	if err != nil {
		return 0, nil, err
	}
	count, entries, err := msgp.ReadMapHeaderBytes(encoded)
	if err != nil {
		return 0, nil, fmt.Errorf("the embedded value of %s must be an object", v.Type())
	}
	values, _, _ := Split(encoded)
	for _, field := range info.fields {
		if _, isWritten := field.output(v); isWritten && values[field.Name] != nil {
			return 0, nil, atKey(field.Name, fmt.Errorf("both a field and the embedded map of %s have this key", v.Type()))
		}
	}
	return count, entries, nil
}

func (f *Field) encode(out []byte, v reflect.Value, depth int) ([]byte, error) {
	if f.quoted && (!f.info.customEncode || v.Type() == numberType) && reflect.Indirect(v).IsValid() {
		text, err := json.Marshal(v.Interface())
		return msgp.AppendStringFromBytes(out, text), err
	}
	return encode(out, v, f.info, depth)
}
