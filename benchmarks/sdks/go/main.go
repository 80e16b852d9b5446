// The Go tasks of benchmarks/sdks.py.
package main

import (
	"encoding/binary"
	"io"
	"net"
	"os"
	"reflect"
	"runtime"
	"strconv"
	"syscall"
	"time"

	"github.com/vmihailenco/msgpack/v5"

	handoff "airflowhandoff"
)

type row struct {
	ID       int64   `json:"id" msgpack:"id"`
	Customer string  `json:"customer" msgpack:"customer"`
	Amount   float64 `json:"amount" msgpack:"amount"`
	Quantity int64   `json:"quantity" msgpack:"quantity"`
	Paid     bool    `json:"paid" msgpack:"paid"`
	Note     *string `json:"note" msgpack:"note"`
}

type order struct {
	ID       int64             `json:"id" msgpack:"id"`
	PlacedAt time.Time         `json:"placed_at" msgpack:"placed_at"`
	PaidAt   *time.Time        `json:"paid_at" msgpack:"paid_at"`
	Labels   map[string]string `json:"labels" msgpack:"labels"`
	Lines    []row             `json:"lines" msgpack:"lines"`
}

// The library's own time format is an extension that Airflow does not store, so it must use RFC 3339 too.
func init() {
	msgpack.Register(time.Time{}, func(to *msgpack.Encoder, v reflect.Value) error {
		return to.EncodeString(v.Interface().(time.Time).Format(time.RFC3339Nano))
	}, func(from *msgpack.Decoder, v reflect.Value) error {
		return v.Addr().Interface().(*time.Time).UnmarshalText(must(from.DecodeBytes()))
	})
	msgpack.Register((*time.Time)(nil), func(to *msgpack.Encoder, v reflect.Value) error {
		if v.IsNil() {
			return to.EncodeNil()
		}
		return to.EncodeValue(v.Elem())
	}, func(from *msgpack.Decoder, v reflect.Value) error {
		text := must(from.DecodeBytes())
		if text == nil {
			return nil
		}
		v.Set(reflect.ValueOf(new(time.Time)))
		return v.Interface().(*time.Time).UnmarshalText(text)
	})
}

type frame[T any] struct {
	_msgpack struct{} `msgpack:",as_array"`
	ID       int
	Body     struct {
		Value []T `msgpack:"value"`
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func rounds() int { return must(strconv.Atoi(os.Getenv("HANDOFF_ROUNDS"))) }

func cpuMs() float64 {
	var usage syscall.Rusage
	must(0, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return float64(usage.Utime.Nano()+usage.Stime.Nano()) / 1e6
}

func exchange(peer net.Conn, request []byte) []byte {
	size := binary.BigEndian.AppendUint32(nil, uint32(len(request)))
	must(peer.Write(size))
	must(peer.Write(request))
	must(io.ReadFull(peer, size))
	reply := make([]byte, binary.BigEndian.Uint32(size))
	must(io.ReadFull(peer, reply))
	return reply
}

// transfer reads and writes records once, through the SDK or the library, and returns the CPU time of each step.
func transfer[T any](ctx *handoff.Context) (any, error) {
	peer, times := must(net.Dial("tcp", os.Getenv("HANDOFF_PEER"))), map[string]float64{}
	timed := func(name string, step func()) {
		runtime.GC()
		start := cpuMs()
		step()
		times[name] = cpuMs() - start
	}
	if os.Getenv("HANDOFF_SIDE") == "sdk" {
		var records []T
		timed("read", func() {
			var err error
			records, _, err = handoff.Pull[[]T](ctx, "records", handoff.XComQuery{})
			must(0, err)
		})
		timed("write", func() { must(0, ctx.Push("records", records)) })
		return times, nil
	}
	var message frame[T]
	timed("read", func() {
		must(0, msgpack.Unmarshal(exchange(peer, must(msgpack.Marshal([]any{1, "GetXCom"}))), &message))
	})
	timed("write", func() { exchange(peer, must(msgpack.Marshal(&message))) })
	return times, nil
}

func roundTrips(ctx *handoff.Context) (any, error) {
	for range rounds() {
		must(ctx.Variable("v1"))
	}
	return nil, nil
}

func main() {
	os.Exit(handoff.New().Task("dag", "rows", transfer[row]).Task("dag", "orders", transfer[order]).
		Task("dag", "round_trips", roundTrips).Run())
}
