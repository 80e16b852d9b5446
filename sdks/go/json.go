package airflowhandoff

import (
	"encoding/json"
	"reflect"
	"strconv"
	"strings"
)

// maxExactInteger is the limit up to which a float64 holds every integer.
const maxExactInteger = 1 << 53

// unmarshalJSON is like json.Unmarshal, but does not round integers in values of type any.
func unmarshalJSON(text string, into any) error {
	if !json.Valid([]byte(text)) { // a Decoder would accept trailing text
		return json.Unmarshal([]byte(text), into)
	}
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	decodeErr := decoder.Decode(into)
	converter := numberConverter{visited: map[any]bool{}}
	converter.convert(reflect.ValueOf(into))
	if decodeErr != nil {
		return decodeErr
	}
	return converter.err
}

// numberConverter replaces each json.Number that a decoded value has in an interface.
type numberConverter struct {
	visited map[any]bool // pointers, because the caller's variable can contain a cycle
	err     error
}

func (c *numberConverter) convert(value reflect.Value) {
	switch value.Kind() {
	case reflect.Interface:
		if value.CanSet() && value.NumMethod() == 0 && value.Elem().Kind() == reflect.String {
			if number, isNumber := value.Interface().(json.Number); isNumber {
				value.Set(reflect.ValueOf(c.parseNumber(number.String())))
			}
		}
		c.convert(value.Elem())
	case reflect.Pointer:
		key := [2]any{value.Type(), value.Pointer()}
		if !c.visited[key] {
			c.visited[key] = true
			c.convert(value.Elem())
		}
	case reflect.Struct:
		for index := range value.NumField() {
			if field := value.Type().Field(index); field.IsExported() || field.Anonymous {
				c.convert(value.Field(index))
			}
		}
	case reflect.Slice, reflect.Array:
		for index := range value.Len() {
			c.convert(value.Index(index))
		}
	case reflect.Map:
		if value.CanInterface() {
			c.convertEntries(value)
		}
	}
}

func (c *numberConverter) convertEntries(entries reflect.Value) {
	for _, key := range entries.MapKeys() {
		item := reflect.New(entries.Type().Elem()).Elem() // an entry cannot be changed in place
		item.Set(entries.MapIndex(key))
		c.convert(item)
		entries.SetMapIndex(key, item)
	}
}

func (c *numberConverter) parseNumber(text string) any {
	if signed, err := strconv.ParseInt(text, 10, 64); err == nil {
		if signed > maxExactInteger || signed < -maxExactInteger {
			return signed
		}
	} else if unsigned, err := strconv.ParseUint(text, 10, 64); err == nil {
		return unsigned
	}
	number, err := strconv.ParseFloat(text, 64)
	if err != nil {
		c.err = err
	}
	return number
}
