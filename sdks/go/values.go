package airflowhandoff

import "airflowhandoff/internal/codec"

// DateTime is struct{ time.Time }, and has the methods of [time.Time]. It arrives in Python as a datetime with its
// zone, and with microsecond precision. A plain time.Time arrives as an RFC 3339 string.
type DateTime = codec.DateTime

// Date is struct{ time.Time }, and has the methods of [time.Time]. It arrives in Python as a date.
// Its String, MarshalText and MarshalJSON methods use the format 2006-01-02.
type Date = codec.Date

// TimeDelta is struct{ time.Duration }, and has the methods of [time.Duration]. It arrives in Python as a timedelta,
// and its JSON form is a number of seconds. A plain time.Duration arrives as a number of nanoseconds.
type TimeDelta = codec.TimeDelta

// Decimal is a string such as "19.99" that arrives in Python as a Decimal.
type Decimal = codec.Decimal

// UUID is a string that arrives in Python as a UUID.
type UUID = codec.UUID

// Opaque is what an interface gets for an object that only a Python task can read, such as a DataFrame. A program can
// ignore it or pass it on. Reading it into any other type is an error.
type Opaque = codec.Opaque

// RawValue is a value exactly as Airflow stores it. Read one with [Pull] or as an argument, and return it to pass a
// Python object on with its class.
type RawValue = codec.Raw

// convert stores a value in the variable that into points to.
func convert(value, into any, mode codec.Mode) error {
	raw, err := codec.Append(nil, value)
	if err != nil {
		return err
	}
	return raw.Decode(into, mode)
}
