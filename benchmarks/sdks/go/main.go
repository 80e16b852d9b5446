// The Go tasks of benchmarks/sdks.py.
package main

import (
	"encoding/binary"
	"io"
	"net"
	"os"
	"runtime"
	"strconv"
	"syscall"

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

type frame struct {
	_msgpack struct{} `msgpack:",as_array"`
	ID       int
	Body     struct {
		Value []row `msgpack:"value"`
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

// rows reads and writes rows through the SDK and through the library, and returns the CPU time of each step.
func rows(ctx *handoff.Context) (any, error) {
	peer, times := must(net.Dial("tcp", os.Getenv("HANDOFF_PEER"))), map[string][]float64{}
	timed := func(name string, step func()) {
		runtime.GC()
		start := cpuMs()
		step()
		times[name] = append(times[name], cpuMs()-start)
	}
	for range rounds() {
		var rows []row
		timed("read_sdk", func() { must(ctx.XComInto("rows", &rows)) })
		timed("write_sdk", func() { must(0, ctx.Push("rows", rows)) })
		rows = nil
		var data []byte
		var message frame
		timed("read_socket", func() { data = exchange(peer, must(msgpack.Marshal([]any{1, "GetXCom"}))) })
		timed("read_library", func() { must(0, msgpack.Unmarshal(data, &message)) })
		data = nil
		timed("write_library", func() { data = must(msgpack.Marshal(&message)) })
		timed("write_socket", func() { exchange(peer, data) })
	}
	return times, nil
}

func roundTrips(ctx *handoff.Context) (any, error) {
	for range rounds() {
		must(ctx.Variable("v1"))
	}
	return nil, nil
}

func main() {
	os.Exit(handoff.New().Task("dag", "rows", rows).Task("dag", "round_trips", roundTrips).Run())
}
