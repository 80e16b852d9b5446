package codec

import (
	"encoding"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"
)

// typeInfo caches what reflection reports about a type.
type typeInfo struct {
	elem   *typeInfo
	fields []Field
	// The embedded map that holds the keys for which a struct has no field, if any.
	fallback *Field
	// Whether the type needs more than the default handling of its kind.
	customEncode, customDecode bool
}

// Field is a struct field as encoding/json sees it.
type Field struct {
	Name                                string
	index                               []int
	info                                *typeInfo
	tagged, omitEmpty, omitZero, quoted bool
	isCaseSensitive, isFallback         bool
}

var (
	typeCache sync.Map // reflect.Type to *typeInfo

	rawType      = reflect.TypeFor[Raw]()
	numberType   = reflect.TypeFor[json.Number]()
	durationType = reflect.TypeFor[time.Duration]()
)

func getTypeInfo(t reflect.Type) *typeInfo {
	if cached, ok := typeCache.Load(t); ok {
		return cached.(*typeInfo)
	}
	info := inspect(t, map[reflect.Type]*typeInfo{})
	typeCache.Store(t, info)
	return info
}

func implements[I any](t reflect.Type) bool {
	return reflect.PointerTo(t).Implements(reflect.TypeFor[I]())
}

func hasMarshaler(t reflect.Type) bool {
	return implements[json.Marshaler](t) || implements[jsonv2.MarshalerTo](t) ||
		implements[encoding.TextMarshaler](t) || implements[encoding.TextAppender](t)
}

func hasUnmarshaler(t reflect.Type) bool {
	return implements[json.Unmarshaler](t) || implements[jsonv2.UnmarshalerFrom](t) || implements[encoding.TextUnmarshaler](t)
}

func inspect(t reflect.Type, seen map[reflect.Type]*typeInfo) *typeInfo {
	if info := seen[t]; info != nil {
		return info
	}
	special := t == rawType || t == numberType || implements[pythonValue](t)
	info := &typeInfo{customEncode: special || hasMarshaler(t), customDecode: special || hasUnmarshaler(t)}
	seen[t] = info
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		info.elem = inspect(t.Elem(), seen)
	case reflect.Struct:
		all := collectFields(t, nil, nil)
		for _, field := range all {
			if slices.ContainsFunc(all, field.hiddenBy) {
				continue
			}
			field.info = inspect(t.FieldByIndex(field.index).Type, seen)
			if field.isFallback {
				info.fallback = &field
			} else {
				info.fields = append(info.fields, field)
			}
		}
	}
	return info
}

// collectFields lists the fields of a struct and of the structs that it embeds.
func collectFields(t reflect.Type, prefix []int, parents []reflect.Type) (fields []Field) {
	if slices.Contains(parents, t) {
		return nil
	}
	for n := range t.NumField() {
		field, index := t.Field(n), append(slices.Clone(prefix), n)
		tag, base := field.Tag.Get("json"), field.Type
		if base.Kind() == reflect.Pointer {
			base = base.Elem()
		}
		embedded := field.Anonymous && base.Kind() == reflect.Struct
		if tag == "-" || !field.IsExported() && !embedded {
			continue
		}
		parts := strings.Split(tag, ",")
		name, options := parts[0], parts[1:]
		hasEmbedOption := name == "" && slices.Contains(options, "embed")
		if name == "" && embedded || hasEmbedOption && base.Kind() == reflect.Struct {
			fields = append(fields, collectFields(base, index, append(parents, t))...)
			continue
		}
		if hasEmbedOption && (base.Kind() == reflect.Map || base == reflect.TypeFor[jsontext.Value]()) {
			fields = append(fields, Field{index: index, isFallback: true, omitEmpty: true})
			continue
		}
		if name == "" {
			name = field.Name
		}
		scalar := base.Kind() <= reflect.Float64 || base.Kind() == reflect.String
		fields = append(fields, Field{Name: name, index: index, tagged: parts[0] != "",
			omitEmpty: slices.Contains(options, "omitempty"), omitZero: slices.Contains(options, "omitzero"),
			quoted: scalar && slices.Contains(options, "string"), isCaseSensitive: slices.Contains(options, "case:strict")})
	}
	return fields
}

// hiddenBy resolves name conflicts: the shallowest field wins, then the tagged one, and a tie hides both.
func (f Field) hiddenBy(other Field) bool {
	if f.Name != other.Name || slices.Equal(f.index, other.index) {
		return false
	}
	return len(other.index) < len(f.index) || len(other.index) == len(f.index) && (other.tagged || !f.tagged)
}

// Fields returns the fields of a struct type.
func Fields(t reflect.Type) []Field { return getTypeInfo(t).fields }

// Fallback returns the embedded map that holds the keys for which a struct has no field, or nil.
func Fallback(t reflect.Type) *Field { return getTypeInfo(t).fallback }

// Find returns the position of the field with a name, or -1. If no name matches exactly, case and underscores
// are ignored.
func Find(fields []Field, name string) int {
	if n := slices.IndexFunc(fields, func(f Field) bool { return f.Name == name }); n >= 0 {
		return n
	}
	name = strings.ReplaceAll(name, "_", "")
	return slices.IndexFunc(fields, func(f Field) bool {
		return !f.isCaseSensitive && strings.EqualFold(strings.ReplaceAll(f.Name, "_", ""), name)
	})
}

// Optional reports whether the field's tag allows it to be absent.
func (f *Field) Optional() bool { return f.omitEmpty || f.omitZero }

// In returns the field of a struct for writing, and allocates embedded pointers that lead to it.
func (f *Field) In(v reflect.Value) (reflect.Value, error) {
	for _, n := range f.index {
		if v.Kind() == reflect.Pointer {
			if v.IsNil() && !v.CanSet() {
				return v, fmt.Errorf("cannot allocate the unexported embedded pointer %s", v.Type())
			}
			v = allocate(v)
		}
		v = v.Field(n)
	}
	return v, nil
}

func allocate(pointer reflect.Value) reflect.Value {
	if pointer.IsNil() {
		pointer.Set(reflect.New(pointer.Type().Elem()))
	}
	return pointer.Elem()
}

// output returns the field of a struct for reading, or false if it is omitted.
func (f *Field) output(parent reflect.Value) (reflect.Value, bool) {
	v, err := parent.FieldByIndexErr(f.index)
	return v, err == nil && !(f.omitEmpty && isEmpty(v)) && !(f.omitZero && isZero(v))
}

func isEmpty(v reflect.Value) bool {
	switch v.Kind() {
	case reflect.Slice, reflect.Map, reflect.Array:
		return v.Len() == 0
	}
	return v.Kind() != reflect.Struct && v.IsZero()
}

func isZero(v reflect.Value) bool {
	if custom, ok := getReceiver(v).(interface{ IsZero() bool }); ok && !(v.Kind() == reflect.Pointer && v.IsNil()) {
		return custom.IsZero()
	}
	return v.IsZero()
}

// getReceiver returns the value with all the methods that can be called on it.
func getReceiver(v reflect.Value) any {
	if v.CanAddr() && v.Kind() != reflect.Pointer {
		v = v.Addr()
	}
	return v.Interface()
}
