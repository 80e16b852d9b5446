package codec

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"math/big"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

type (
	region string
	base   struct{ ID, Shadowed, Tie int }
	Extra  struct{ Note, Tie string }
	record struct {
		base
		*Extra
		Shadowed string
		Renamed  region `json:"renamed"`
		Ignored  int    `json:"-"`
		Empty    []int  `json:",omitempty"`
		Quoted   int64  `json:",string"`
		Bytes    []byte
		Pair     [2]float32
		ByNumber map[uint16]region
		ByText   map[netip.Addr]bool
		Address  netip.Addr
		At       time.Time
		Wait     time.Duration
		Raw      json.RawMessage
		Number   json.Number
		Big      *big.Int
		Next     *record
		Anything any
	}
)

func TestErrorWithoutFieldsIsItsText(t *testing.T) {
	plain := errors.New("no route")
	type result struct{ Err error }
	value := []any{result{plain}, result{}, fmt.Errorf("a: %w", plain), errors.Join(plain), struct{}{},
		&fs.PathError{Op: "open", Path: "x", Err: plain}}
	var got any
	must(0, must(Append(nil, value)).Decode(&got, Floats))
	want := `[{"Err":"no route"},{"Err":null},"a: no route","no route",{},{"Err":"no route","Op":"open","Path":"x"}]`
	if text := string(must(json.Marshal(got))); text != want {
		t.Errorf("got %s", text)
	}
}

func TestErrorDoesNotShowPartOfALongString(t *testing.T) {
	var number int
	err := must(Append(nil, strings.Repeat("secret", 11))).Decode(&number, Floats)
	if err == nil || strings.Contains(err.Error(), "secret") {
		t.Errorf("got %v", err)
	}
}

func TestAgreesWithEncodingJSON(t *testing.T) {
	address := netip.MustParseAddr("192.0.2.1")
	value := record{base{1, 2, 3}, &Extra{"n", "t"}, "s", "eu", 9, nil, 1 << 60, []byte{0, 255}, [2]float32{0.1, 2},
		map[uint16]region{7: "x"}, map[netip.Addr]bool{address: true}, address, time.Unix(1e9, 5).UTC(), time.Second,
		json.RawMessage(`{"a":[1,null]}`), "1.5", big.NewInt(42), nil, []any{1, "x"}}
	inner := value
	inner.Extra = nil
	value.Next = &inner
	text := must(json.Marshal(value))
	var want, got any
	must(0, json.Unmarshal(text, &want))
	must(0, must(Append(nil, value)).Decode(&got, Floats))
	if !reflect.DeepEqual(got, want) {
		t.Errorf("encoded %v, want %v", got, want)
	}
	var wantRecord, gotRecord record
	must(0, json.Unmarshal(text, &wantRecord))
	must(0, must(Append(nil, json.RawMessage(text))).Decode(&gotRecord, Floats))
	if !reflect.DeepEqual(gotRecord, wantRecord) {
		t.Errorf("decoded %+v, want %+v", gotRecord, wantRecord)
	}
}

func TestEncodesExactly(t *testing.T) {
	got := must(Normalize(struct {
		H uint64
		W float64
		S []record
		M map[region]int
		B big.Int
	}{H: 14695981039346656037, W: 2, B: *big.NewInt(7)}))
	want := map[string]any{"H": uint64(14695981039346656037), "W": 2.0, "S": []any{}, "M": map[string]any{}, "B": int64(7)}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %#v", got)
	}
}

func TestEncodingErrorsNameTheField(t *testing.T) {
	for _, value := range []any{"Größe"[:3], math.NaN(), make(chan int), new(big.Int).Lsh(big.NewInt(1), 70),
		Decimal("1,5"), Decimal(""), UUID("x"), map[bool]int{true: 1}} {
		_, err := Append(nil, []struct{ Size any }{{1}, {value}})
		if err == nil || !strings.HasPrefix(err.Error(), "$[1].Size: ") {
			t.Errorf("%#v: got %v", value, err)
		}
	}
	cycle := &record{}
	cycle.Next = cycle
	if _, err := Append(nil, cycle); err != errTooDeep {
		t.Errorf("cycle: got %v", err)
	}
}

func TestDecodesIntoNativeTypes(t *testing.T) {
	at, day := time.UnixMicro(-1500001).UTC(), time.Date(2027, 1, 15, 0, 0, 0, 0, time.UTC)
	dataclass := envelope{"shop.Order", 0, map[string]any{"net_amount": 420}}
	type manual struct {
		Data map[string]int `json:"__data__"`
	}
	for _, pair := range [][2]any{
		{DateTime{at}, at}, {Date{day}, day}, {Date{day}, "2027-01-15"}, {TimeDelta{time.Minute}, time.Minute},
		{TimeDelta{time.Minute}, 60.0}, {Decimal("19.90"), "19.90"}, {Decimal("19.90"), 19.9}, {Decimal("42"), 42},
		{2.0, 2}, {2, 2.0}, {dataclass, struct{ NetAmount int }{420}}, {dataclass, map[string]int{"net_amount": 420}},
		{dataclass, manual{map[string]int{"net_amount": 420}}},
		{map[string]int{"id": 1, "id_": 2}, struct{ ID int }{1}},
		{[]any{Date{day}, Decimal("1.10"), 3}, []any{Date{day}, Decimal("1.10"), int64(3)}},
	} {
		into := reflect.New(reflect.TypeOf(pair[1]))
		err := must(Append(nil, pair[0])).Decode(into.Interface(), Exact)
		if err != nil || !reflect.DeepEqual(into.Elem().Interface(), pair[1]) {
			t.Errorf("%v as %T: got %v, %v", pair[0], pair[1], into.Elem(), err)
		}
	}
}

func TestLossyDecodingIsAnError(t *testing.T) {
	for _, pair := range [][2]any{
		{nil, 0}, {nil, ""}, {nil, time.Time{}}, {nil, base{}}, {1.5, 0}, {300, int8(0)}, {-1, uint(0)}, {"1", 0},
		{int64(1<<53 + 1), 0.0}, {uint64(1 << 63), int64(0)}, {[]int{1}, [2]int{}}, {Decimal("1.5"), 0},
		{DateTime{}, base{}}, {DateTime{}, Date{}}, {envelope{"datetime.timedelta", 2, 1e12}, time.Second},
	} {
		into := reflect.New(reflect.MapOf(reflect.TypeFor[string](), reflect.TypeOf(pair[1])))
		err := must(Append(nil, map[string]any{"amount": pair[0]})).Decode(into.Interface(), Exact)
		if err == nil || !strings.HasPrefix(err.Error(), "$.amount: ") {
			t.Errorf("%v as %T: got %v", pair[0], pair[1], err)
		}
	}
}

func TestTimestampExtension(t *testing.T) {
	for data, want := range map[string]time.Time{"d6ff00000005": time.Unix(5, 0),
		"d7ff0000000400000005": time.Unix(5, 1), "c70cff00000001ffffffffffffffff": time.Unix(-1, 1)} {
		if got, err := Raw(must(hex.DecodeString(data))).Any(); got != want.UTC() {
			t.Errorf("%s: got %v, %v", data, got, err)
		}
	}
}

func TestInvalidMessagePack(t *testing.T) {
	for _, data := range []string{"c1", "a56162", "d9", "9301", "ddffffffff", "dfffffffff", "d6ff00",
		strings.Repeat("91", 5000) + "00"} {
		if got, err := Raw(must(hex.DecodeString(data))).Any(); err == nil {
			t.Errorf("%.20s: got %v", data, got)
		}
	}
}
