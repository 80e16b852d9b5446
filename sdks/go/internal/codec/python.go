package codec

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
	_ "time/tzdata" // a worker's image may lack the zones

	"github.com/tinylib/msgp/msgp"
)

// The Go equivalents of Python's types. The parent package exports and documents them.
type (
	DateTime  struct{ time.Time }
	Date      struct{ time.Time }
	TimeDelta struct{ time.Duration }
	Decimal   string
	UUID      string
	Opaque    struct{ stored envelope }
)

// Airflow's serializers store the classes of these packages in a form that only they can read.
var opaquePrefixes = []string{"deltalake.", "kubernetes.", "numpy.", "pandas.", "pyiceberg."}

// The data of these classes is their value. That of a time zone is its name, or its offset in seconds.
var plainPrefixes = []string{"numpy.bool", "numpy.float", "numpy.int", "numpy.uint", "pendulum.tz.", "zoneinfo."}

const fixedZoneClass = "pendulum.tz.timezone.FixedTimezone"

// envelope is how Airflow serializes a Python object that is not a JSON type.
type envelope struct {
	Class   string `json:"__classname__"`
	Version int    `json:"__version__"`
	Data    any    `json:"__data__"`
}

type pythonValue interface{ envelope() (envelope, error) }

func (t DateTime) envelope() (envelope, error) {
	zone := envelope{"builtins.tuple", 1, append(describeZone(t.Time), 1, true)}
	return envelope{"datetime.datetime", 2, map[string]any{"timestamp": float64(t.UnixMicro()) / 1e6, "tz": zone}}, nil
}

// describeZone returns the name or the offset of a time's zone, and its Python class.
func describeZone(t time.Time) []any {
	name := t.Location().String()
	_, offset := t.Zone()
	if location, err := time.LoadLocation(name); err == nil && location != time.UTC && location != time.Local {
		if _, namedOffset := t.In(location).Zone(); namedOffset == offset {
			return []any{name, "zoneinfo.ZoneInfo"}
		}
	}
	if offset == 0 {
		return []any{"UTC", fixedZoneClass}
	}
	return []any{offset, fixedZoneClass}
}

// readZone returns the location of a stored datetime. Like a Python task, it reads a naive one as local time.
func readZone(stored Raw) (*time.Location, error) {
	zone, err := decodeAs[any](stored)
	if parts, isList := zone.([]any); isList && len(parts) > 0 {
		zone = parts[0]
	}
	switch zone := zone.(type) {
	case string:
		return time.LoadLocation(zone)
	case int64:
		return time.FixedZone("", int(zone)), nil
	}
	return time.Local, err
}

func (o Opaque) envelope() (envelope, error) { return o.stored, nil }

// Class returns the name of the Python class.
func (o Opaque) Class() string                { return o.stored.Class }
func (o Opaque) String() string               { return "<opaque " + o.Class() + ">" }
func (o Opaque) MarshalJSON() ([]byte, error) { return nil, o.refuse() }

func (o Opaque) refuse() error {
	return fmt.Errorf("a program can only pass on a %s; convert it to JSON types in the task that returns it", o.Class())
}

func (d Date) envelope() (envelope, error) { return envelope{"datetime.date", 2, d.String()}, nil }

func (d TimeDelta) envelope() (envelope, error) {
	return envelope{"datetime.timedelta", 2, float64(d.Microseconds()) / 1e6}, nil
}

// Airflow writes a Decimal as a float but also reads a string, which keeps every digit.
func (d Decimal) envelope() (envelope, error) {
	if _, err := json.Marshal(json.Number(d)); err != nil || d == "" {
		return envelope{}, fmt.Errorf("expected a decimal number, got %s", quoteJSON(string(d)))
	}
	return envelope{"decimal.Decimal", 1, string(d)}, nil
}

func (u UUID) envelope() (envelope, error) {
	digits := strings.ReplaceAll(string(u), "-", "")
	if len(digits) != 32 || strings.Trim(digits, "0123456789abcdefABCDEF") != "" {
		return envelope{}, fmt.Errorf("expected a UUID, got %s", quoteJSON(string(u)))
	}
	return envelope{"uuid.UUID", 1, string(u)}, nil
}

func (d Date) String() string               { return d.Format(time.DateOnly) }
func (d Date) MarshalText() ([]byte, error) { return []byte(d.String()), nil }
func (d Date) MarshalJSON() ([]byte, error) { return json.Marshal(d.String()) }

// AppendText replaces that of time.Time, which encoding/json would use for a key.
func (d Date) AppendText(out []byte) ([]byte, error) { return d.AppendFormat(out, time.DateOnly), nil }

func (d *Date) UnmarshalText(text []byte) (err error) {
	d.Time, err = time.Parse(time.DateOnly, string(text))
	return err
}

func (d *Date) UnmarshalJSON(text []byte) error { return d.UnmarshalText(bytes.Trim(text, `"`)) }

func (t *DateTime) UnmarshalJSON(text []byte) error {
	return parseTime(strings.Trim(string(text), `"`), &t.Time)
}

func (d TimeDelta) MarshalJSON() ([]byte, error) { return json.Marshal(d.Seconds()) }

func (d *TimeDelta) UnmarshalJSON(text []byte) (err error) {
	if iso, isString := strings.CutPrefix(string(text), `"`); isString {
		d.Duration, err = parseDuration(strings.TrimSuffix(iso, `"`))
		return err
	}
	seconds, err := strconv.ParseFloat(string(text), 64)
	if err != nil || math.Abs(seconds) >= math.MaxInt64/1e9 {
		return fmt.Errorf("expected a duration in seconds of at most 292 years, got %s", quoteJSON(string(text)))
	}
	d.Duration = time.Duration(toMicroseconds(seconds)) * time.Microsecond
	return nil
}

func (d *Decimal) UnmarshalJSON(text []byte) error { return json.Unmarshal(text, (*json.Number)(d)) }

// toMicroseconds rounds to Python's resolution; further digits of the float are noise.
func toMicroseconds(seconds float64) int64 {
	whole, fraction := math.Modf(seconds)
	return int64(whole)*1e6 + int64(math.Round(fraction*1e6))
}

// parseTime accepts an RFC 3339 timestamp, or a date, which becomes midnight UTC.
func parseTime(text string, into *time.Time) (err error) {
	layout := time.RFC3339
	if len(text) == len(time.DateOnly) {
		layout = time.DateOnly
	}
	*into, err = time.Parse(layout, text)
	return err
}

func encodeObject(out []byte, value pythonValue, depth int) ([]byte, error) {
	wrapped, err := value.envelope()
	if err != nil {
		return nil, err
	}
	return encodeAny(out, wrapped, depth)
}

// object is an envelope whose data is still encoded.
type object struct {
	class   string
	version int
	data    Raw
	rest    []byte // the bytes after the envelope
}

// readObject returns the envelope at the start of data, or nil. PostgreSQL reorders the keys of an envelope.
func readObject(data []byte) *object {
	if msgp.NextType(data) != msgp.MapType {
		return nil
	}
	size, entries, _ := msgp.ReadMapHeaderBytes(data)
	if size != 3 {
		return nil
	}
	if key, _, _ := msgp.ReadStringZC(entries); !bytes.HasPrefix(key, []byte("__")) {
		return nil
	}
	fields, rest, err := Split(data)
	class, _, _ := msgp.ReadStringBytes(fields["__classname__"])
	if err != nil || class == "" || fields["__data__"] == nil {
		return nil
	}
	version, _, _ := msgp.ReadIntBytes(fields["__version__"])
	return &object{class, version, fields["__data__"], rest}
}

// readsEnvelope reports whether a struct declares the envelope's fields in order to unpack it itself.
func (t *typeInfo) readsEnvelope() bool {
	return slices.ContainsFunc(t.fields, func(f Field) bool { return f.Name == "__data__" })
}

func decodeAs[T any](raw Raw) (value T, err error) {
	err = raw.Decode(&value, Exact)
	return value, err
}

// scalar returns the object as its Go equivalent, or nil if its data can be read as it is.
func (o *object) scalar() (any, error) {
	switch o.class {
	case "datetime.datetime", "pendulum.datetime.DateTime":
		fields, _, _ := Split(o.data)
		seconds, err := decodeAs[float64](fields["timestamp"])
		if err != nil {
			return DateTime{}, err
		}
		zone, err := readZone(fields["tz"])
		if err != nil {
			return DateTime{}, err
		}
		return DateTime{time.UnixMicro(toMicroseconds(seconds)).In(zone)}, nil
	case "datetime.date", "pendulum.date.Date":
		return decodeAs[Date](o.data)
	case "datetime.timedelta":
		return decodeAs[TimeDelta](o.data)
	case "decimal.Decimal":
		return decodeAs[Decimal](o.data)
	case "uuid.UUID":
		return decodeAs[UUID](o.data)
	}
	if o.isOpaque() {
		return Opaque{envelope{o.class, o.version, o.data}}, nil
	}
	return nil, nil
}

// isOpaque reports whether the data of an object is neither its value, nor the fields or items of a model.
func (o *object) isOpaque() bool {
	hasPrefix := func(prefix string) bool { return strings.HasPrefix(o.class, prefix) }
	if slices.ContainsFunc(plainPrefixes, hasPrefix) {
		return false
	}
	kind := msgp.NextType(o.data)
	return slices.ContainsFunc(opaquePrefixes, hasPrefix) || kind != msgp.MapType && kind != msgp.ArrayType
}

func (d *decoder) anyObject(o *object, depth int) (any, error) {
	value, err := o.scalar()
	if value == nil {
		d.data = o.data
		value, err = d.any(depth)
	}
	d.data = o.rest
	return value, err
}

func (d *decoder) object(o *object, v reflect.Value, info *typeInfo, depth int) error {
	value, err := o.scalar()
	if err != nil {
		return err
	}
	if reflect.TypeOf(value) == v.Type() {
		v.Set(reflect.ValueOf(value))
	} else if delta, isDelta := value.(TimeDelta); isDelta && v.Type() == durationType {
		v.SetInt(int64(delta.Duration))
	} else if d.data, err = o.dataFor(value, v); err == nil {
		err = d.decode(v, info, depth)
	}
	d.data = o.rest
	return err
}

// dataFor returns the object's data in the form that the type of v expects.
func (o *object) dataFor(scalar any, v reflect.Value) ([]byte, error) {
	switch value := scalar.(type) {
	case Opaque:
		return nil, value.refuse()
	case DateTime:
		return encodeText(nil, value)
	case TimeDelta:
		if v.CanInt() { // the unit of a type that is derived from time.Duration cannot be detected
			return nil, fmt.Errorf("expected %s, got a timedelta (use time.Duration, or float64 for seconds)", v.Type())
		}
	case Decimal:
		if v.CanInt() || v.CanUint() || v.CanFloat() {
			return encodeNumber(nil, string(value))
		}
		return encodeString(nil, string(value))
	}
	return o.data, nil
}
