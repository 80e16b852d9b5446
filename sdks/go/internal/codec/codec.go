// Package codec converts between Go values and the MessagePack values that Airflow accepts.
//
// The msgp library reads and writes the format. This package adds the mapping rules of encoding/json (tags,
// marshalers, embedded structs), Airflow's serialized Python types, and errors that name the field.
package codec

import (
	"fmt"

	"github.com/tinylib/msgp/msgp"
)

const maxDepth = 1000

var errTooDeep = fmt.Errorf("the value is nested more than %d levels deep, or contains itself", maxDepth)

// Raw is one encoded value. It is encoded and decoded unchanged.
type Raw []byte

// IsNil reports whether the value is null or absent.
func (r Raw) IsNil() bool { return len(r) == 0 || msgp.IsNil(r) }

// Len returns the number of items in a list or map. The result is false for any other value.
func (r Raw) Len() (int64, bool) {
	if n, _, err := msgp.ReadArrayHeaderBytes(r); err == nil {
		return int64(n), true
	}
	n, _, err := msgp.ReadMapHeaderBytes(r)
	return int64(n), err == nil && readObject(r) == nil
}

// Split returns the fields of the map at the start of data without decoding them, and the remaining bytes.
// Null is treated as an empty map.
func Split(data []byte) (map[string]Raw, []byte, error) {
	if msgp.IsNil(data) {
		return nil, data[1:], nil
	}
	n, data, err := msgp.ReadMapHeaderBytes(data)
	fields := map[string]Raw{}
	for ; n > 0 && err == nil; n-- {
		var key string
		if key, data, err = msgp.ReadStringBytes(data); err == nil {
			fields[key], data, err = next(data)
		}
	}
	return fields, data, err
}

func next(data []byte) (Raw, []byte, error) {
	rest, err := msgp.Skip(data)
	return data[:len(data)-len(rest)], rest, err
}

// pathError locates an error inside a value. The path is built only while an error is returned.
type pathError struct {
	path string
	err  error
}

func (e *pathError) Error() string { return "$" + e.path + ": " + e.err.Error() }
func (e *pathError) Unwrap() error { return e.err }

func prependPath(step string, err error) error {
	if err == errTooDeep {
		return err
	}
	if inner, ok := err.(*pathError); ok {
		return &pathError{step + inner.path, inner.err}
	}
	return &pathError{step, err}
}

func atKey(key string, err error) error  { return prependPath("."+key, err) }
func atIndex(index int, err error) error { return prependPath(fmt.Sprintf("[%d]", index), err) }
