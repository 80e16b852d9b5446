package airflowhandoff

import "airflowhandoff/internal/codec"

// DateTime embeds a time.Time and arrives in Python as a datetime in UTC, with microsecond precision.
// A plain time.Time arrives as an RFC 3339 string.
type DateTime = codec.DateTime

// Date embeds a time.Time and arrives in Python as a date.
type Date = codec.Date

// TimeDelta embeds a time.Duration and arrives in Python as a timedelta.
// A plain time.Duration arrives as a number of nanoseconds.
type TimeDelta = codec.TimeDelta

// Decimal is a string such as "19.99" that arrives in Python as a Decimal.
type Decimal = codec.Decimal

// UUID is a string that arrives in Python as a UUID.
type UUID = codec.UUID

// convert stores a value in the variable that into points to.
func convert(value, into any, mode codec.Mode) error {
	raw, err := codec.Append(nil, value)
	if err != nil {
		return err
	}
	return raw.Decode(into, mode)
}
