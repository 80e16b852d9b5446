package codec

import (
	"cmp"
	"fmt"
	"math"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"
)

const isoNumber = `(-?[\d.]+(?:e[+-]?\d+)?)`

var isoDuration = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(fmt.Sprintf(`^(-)?P(?:%[1]sY)?(?:%[1]sW)?(?:%[1]sD)?(?:T(?:%[1]sH)?(?:%[1]sM)?(?:%[1]sS)?)?$`, isoNumber))
})

// parseDuration reads an ISO 8601 duration. As in Pydantic, a year has 365 days. A month has no fixed length.
func parseDuration(text string) (time.Duration, error) {
	invalid := fmt.Errorf("expected a duration such as PT90S, of at most 292 years, got %s", quoteJSON(text))
	parts := isoDuration().FindStringSubmatch(text)
	if parts == nil || strings.Join(parts[2:], "") == "" {
		return 0, invalid
	}
	seconds := 0.0
	for n, unit := range []float64{365 * 86400, 7 * 86400, 86400, 3600, 60, 1} {
		amount, err := strconv.ParseFloat(cmp.Or(parts[n+2], "0"), 64)
		if err != nil {
			return 0, invalid
		}
		seconds += amount * unit
	}
	if math.Abs(seconds) >= math.MaxInt64/1e9 {
		return 0, invalid
	}
	if parts[1] == "-" {
		seconds = -seconds
	}
	return time.Duration(toMicroseconds(seconds)) * time.Microsecond, nil
}

// NormalizeLiteral is like Normalize for a value in a Dag or a form, where a time.Duration is a timedelta.
func NormalizeLiteral(value any) (any, error) {
	plain, err := Normalize(value)
	if err != nil {
		return nil, err
	}
	return replaceDurations(reflect.ValueOf(value), plain), nil
}

// replaceDurations replaces the nanoseconds in the normalized form of v.
func replaceDurations(v reflect.Value, plain any) any {
	for v.Kind() == reflect.Pointer || v.Kind() == reflect.Interface {
		v = v.Elem()
	}
	if !v.IsValid() || getTypeInfo(v.Type()).customEncode {
		return plain
	}
	items, _ := plain.([]any)
	entries, _ := plain.(map[string]any)
	switch {
	case v.Type() == durationType:
		plain, _ = Normalize(TimeDelta{time.Duration(v.Int())})
	case v.Kind() == reflect.Slice || v.Kind() == reflect.Array:
		for n := range items {
			items[n] = replaceDurations(v.Index(n), items[n])
		}
	case v.Kind() == reflect.Map:
		for _, key := range v.MapKeys() {
			if item, found := entries[fmt.Sprint(key)]; found {
				entries[fmt.Sprint(key)] = replaceDurations(v.MapIndex(key), item)
			}
		}
	case v.Kind() == reflect.Struct:
		for _, field := range Fields(v.Type()) {
			if item, found := field.output(v); found {
				entries[field.Name] = replaceDurations(item, entries[field.Name])
			}
		}
	}
	return plain
}

// ToText replaces each Python object in a normalized value with the text that a user can edit. If the value itself is
// one, format is its format in JSON Schema.
func ToText(plain any) (converted any, format string) {
	switch plain := plain.(type) {
	case []any:
		items := make([]any, len(plain))
		for n, item := range plain {
			items[n], _ = ToText(item)
		}
		return items, ""
	case map[string]any:
		if text, format := formatObject(plain); format != "" {
			return text, format
		}
		entries := make(map[string]any, len(plain))
		for key, item := range plain {
			entries[key], _ = ToText(item)
		}
		return entries, ""
	}
	return plain, ""
}

func formatObject(plain map[string]any) (text, format string) {
	if plain["__classname__"] == nil {
		return "", ""
	}
	raw, _ := Append(nil, plain)
	switch value, _ := decodeAs[any](raw); value := value.(type) {
	case DateTime:
		return value.UTC().Format(time.RFC3339Nano), "date-time"
	case Date:
		return value.String(), "date"
	case TimeDelta:
		sign := ""
		if value.Duration < 0 {
			sign = "-"
		}
		return sign + "PT" + strconv.FormatFloat(value.Abs().Seconds(), 'f', -1, 64) + "S", "duration"
	case Decimal:
		return string(value), "decimal"
	case UUID:
		return string(value), "uuid"
	}
	return "", ""
}

// FromText returns what a user has entered as the kind of Python object that the normalized initial value is, if any.
func FromText(initial, entered any) (any, error) {
	if _, format := ToText(initial); format == "" || entered == nil {
		return entered, nil
	}
	raw, _ := Append(nil, initial)
	typed, _ := decodeAs[any](raw)
	into := reflect.New(reflect.TypeOf(typed))
	raw, err := Append(nil, entered)
	if err == nil {
		err = raw.Decode(into.Interface(), Exact)
	}
	return into.Elem().Interface(), err
}
