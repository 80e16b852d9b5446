package codec

import (
	"fmt"
	"math"

	"github.com/tinylib/msgp/msgp"
)

// Mode selects the Go types that a value gets when it is decoded into an interface.
type Mode int

const (
	// Exact uses int64 for integers, and DateTime, Decimal and so on for Python's types.
	Exact Mode = iota
	// Floats is like Exact, but uses float64 for integers that it can hold exactly, as encoding/json does.
	Floats
	// Verbatim is like Exact, but leaves serialized Python objects as maps.
	Verbatim
	// Literal is like Exact, but a number is not a time.Duration, because nobody who writes one means nanoseconds.
	Literal
	// Param is like Literal, with the numbers of Floats.
	Param
)

// Any decodes the value in Verbatim mode.
func (r Raw) Any() (any, error) {
	if r.IsNil() {
		return nil, nil
	}
	return (&decoder{data: r, mode: Verbatim}).any(0)
}

// Normalize converts a value to nil, bool, string, int64, uint64, float64, []any or map[string]any.
func Normalize(value any) (any, error) {
	raw, err := Append(nil, value)
	if err != nil {
		return nil, err
	}
	return raw.Any()
}

func (d *decoder) any(depth int) (value any, err error) {
	if depth > maxDepth {
		return nil, errTooDeep
	}
	switch msgp.NextType(d.data) {
	case msgp.ArrayType:
		return d.anyList(depth + 1)
	case msgp.MapType:
		if d.mode != Verbatim {
			if object := readObject(d.data); object != nil {
				return d.anyObject(object, depth+1)
			}
		}
		return d.anyMap(depth + 1)
	case msgp.TimeType, msgp.ExtensionType:
		if timestamp, rest, err := msgp.ReadTimeBytes(d.data); err == nil {
			d.data = rest
			return timestamp.UTC(), nil
		}
	}
	value, d.data, err = msgp.ReadIntfBytes(d.data)
	return d.mode.widen(value), err
}

// widen makes the type of a number independent of the width in which it was encoded.
func (m Mode) widen(value any) any {
	switch number := value.(type) {
	case float32:
		return float64(number)
	case uint64:
		if number <= math.MaxInt64 {
			return m.widen(int64(number))
		}
	case int64:
		if (m == Floats || m == Param) && -1<<53 <= number && number <= 1<<53 {
			return float64(number)
		}
	}
	return value
}

func (d *decoder) anyList(depth int) (any, error) {
	size, err := d.header(msgp.ReadArrayHeaderBytes)
	items := make([]any, size)
	for n := range items {
		if items[n], err = d.any(depth); err != nil {
			return nil, atIndex(n, err)
		}
	}
	return items, err
}

func (d *decoder) anyMap(depth int) (any, error) {
	size, err := d.header(msgp.ReadMapHeaderBytes)
	entries := make(map[string]any, size)
	for range size {
		key, err := d.any(depth)
		if err != nil {
			return nil, err
		}
		name, ok := key.(string)
		if !ok {
			name = fmt.Sprint(key)
		}
		if entries[name], err = d.any(depth); err != nil {
			return nil, atKey(name, err)
		}
	}
	return entries, err
}
